// The first screen: the nodes, who leads, their traffic, and what is being written.

import { action } from "./actions.js";
import { automatic, describeNode, leader, members, read, source, statusOf } from "./cluster.js";
import { h } from "./dom.js";
import { count, DASH, micros, nodeName, traffic } from "./format.js";
import { writeForm } from "./keys.js";
import { allLinks, FEW, linksOf, map } from "./map.js";
import { processors } from "./processors.js";
import { entriesTable } from "./raft-log.js";
import { linkTo } from "./route.js";
import { request } from "./session.js";
import { load, watch } from "./store.js";
import { badge, card, empty, note, scroller, table, tile, when } from "./widgets.js";

/** @import {Member} from "./cluster.js" */
/** @import {Link} from "./map.js" */

const HISTORY_MS = 60_000;
const GAP_MS = 5000;
const SCHEDULE_MS = 5000;
/** Rates are averages over at least this time, because reports do not arrive in step with the samples. */
const RATE_MS = 1900;

/** @type {{at: number, index: number, rate?: number}[]} */
let history = [];

export function overview() {
  const nodes = members().map(describeNode);
  const links = allLinks(nodes);
  const isFew = nodes.length <= FEW;
  return [
    h("div", { "aria-live": "polite" }, restarting()),
    tiles(nodes, links),
    h("div.columns", {}, [
      card("Cluster", map(nodes, links), scroller("Nodes", h("ul.nodes", {}, nodes.map(nodeRow)))),
      card(
        "Latest writes",
        writeForm(),
        when(read("/v1/raft/log"), (entries) => entriesTable(entries.slice(-11), true)),
      ),
    ]),
    card(isFew ? "Links" : `Links of node ${source()}`, linksTable(isFew ? links : linksOf(source()))),
    processors(source()),
  ];
}

/** A warning for each container that keeps restarting. */
function restarting() {
  /** @type {import("./store.js").Answer<{restarting?: string | null}>} */
  const { body } = load(source(), "/v1/schedule", Math.floor(Date.now() / SCHEDULE_MS));
  return body?.restarting?.split(",").map((name) => {
    const link = h("a", { href: linkTo("containers", { name }) }, name);
    return h("p.notice", { key: name }, "The container ", link, " keeps restarting.");
  });
}

/** @type {(nodes: Member[], links: Link[]) => import("./dom.js").Child} */
function tiles(nodes, links) {
  const status = statusOf(automatic());
  const healthy = nodes.filter(({ state }) => state === "healthy" || state === "running").length;
  const voters = watch(automatic(), "/v1/raft/nodes").body?.filter((it) => it.membership !== "learner");
  const majority = Math.floor((voters?.filter((it) => it.membership !== "retired").length ?? 0) / 2) + 1;
  const total = links.reduce((sum, { sent = 0, received = 0 }) => sum + sent + received, 0);
  if (status) sample(status.commit_index);
  return h("dl.tiles", {}, [
    tile("Leader", leader() ? `Node ${leader()}` : status ? "None" : DASH, status && `term ${status.term}`),
    tile("Healthy nodes", `${healthy} of ${nodes.length}`, voters && `a majority is ${majority}`),
    tile("Commits per second", count(history.at(-1)?.rate), sparkline()),
    tile("Cluster traffic", traffic(total), "between all nodes"),
  ]);
}

/** @param {number} index */
function sample(index) {
  const at = Date.now();
  if (at - (history.at(-1)?.at ?? 0) < 900) return;
  // Nothing is known about the time in which the view was closed.
  if (at - (history.at(-1)?.at ?? 0) > GAP_MS) history = [];
  history = history.filter((it) => at - it.at < HISTORY_MS);
  const old = history.findLast((it) => at - it.at >= RATE_MS);
  history.push({
    at,
    index,
    rate: old && Math.ceil((Math.max(0, index - old.index) * 1000) / (at - old.at)),
  });
}

function sparkline() {
  const [now, top] = [history.at(-1)?.at ?? 0, Math.max(1, ...history.map(({ rate = 0 }) => rate))];
  const points = history.map(
    ({ at, rate = 0 }) => `${60 - (60 * (now - at)) / HISTORY_MS},${19 - (18 * rate) / top}`,
  );
  const attributes = { viewBox: "0 0 60 20", preserveAspectRatio: "none", "aria-hidden": true };
  return h(
    "svg.sparkline",
    attributes,
    h("path", { d: "M0 19H60" }),
    h("polyline", { points: points.join(" ") }),
  );
}

/** @param {Member} node */
function nodeRow({ id, state, note, status, links, isLeader }) {
  const isCut = links?.is_disconnected;
  const verb = isCut ? "Reconnect" : "Disconnect";
  const toggle = async () => {
    await request(id, "/v1/links/disconnected", { method: isCut ? "DELETE" : "PUT" });
    return isCut ? `Node ${id} is connected again.` : `Node ${id} now drops its traffic with the others.`;
  };
  const progress = status && `term ${status.term}, commit ${count(status.commit_index)}`;
  return h(
    "li",
    { key: id, class: isCut && "cut" },
    h("strong", {}, `Node ${id}`),
    h(
      "span",
      {},
      badge(state),
      " ",
      isLeader ? badge("leader") : state === "healthy" && badge(status?.role ?? ""),
    ),
    h("span.note", {}, note || progress),
    links && action(verb, `${verb} node ${id}`, toggle),
  );
}

/** @param {Link[]} rows */
function linksTable(rows) {
  const none = members().length > 1 ? note("No traffic yet.") : empty("This node is alone.", "coterie add");
  return table(
    { label: "Links", rows, key: (it) => `${it.from} ${it.id}`, none },
    {
      From: (it) => nodeName(it.from),
      To: (it) => nodeName(it.id),
      State: (it) => badge(it.state),
      "#Sent": (it) => traffic(it.sent),
      "#Received": (it) => traffic(it.received),
      "#Frames/s": (it) => count(it.frames),
      "#Round trip": (it) => micros(it.rtt_us),
      "#Resent": (it) => count(it.resent),
    },
  );
}
