// The nodes on a ring, and the links between them with their traffic.

import { isOffline } from "./cluster.js";
import { h } from "./dom.js";
import { nodeName, traffic } from "./format.js";
import { watch } from "./store.js";
import { toneOf } from "./widgets.js";

/** @import {Member} from "./cluster.js" */
/** @typedef {ReturnType<typeof linksOf>[0]} Link */

/** Up to so many nodes, there is room for idle links and for labels. */
export const FEW = 5;
const [WIDTH, HEIGHT] = [400, 340];

/**
 * What a node says about its links, with rates per second since its previous report.
 * @param {number} from
 */
export function linksOf(from) {
  const { body, before } = watch(from, "/v1/links");
  if (!body || isOffline(from)) return [];
  const seconds = (body.uptime_ms - (before?.uptime_ms ?? 0)) / 1000;
  return body.peers.map((peer) => {
    const old = seconds > 0 ? before?.peers.find(({ id }) => id === peer.id) : undefined;
    const rate = (/** @type {`${"bytes" | "frames"}_${"sent" | "received"}`} */ name) =>
      old && Math.max(0, peer[name] - old[name]) / seconds;
    const [sent, received] = [rate("bytes_sent"), rate("bytes_received")];
    const frames = old && (rate("frames_sent") ?? 0) + (rate("frames_received") ?? 0);
    return { ...peer, from, sent, received, frames };
  });
}

/**
 * One link for each pair of members, as the first of the two that answers sees it.
 * @param {Member[]} nodes
 */
export function allLinks(nodes) {
  const states = new Map(nodes.map(({ id, state }) => [id, state]));
  /** @type {Map<string, Link>} */
  const pairs = new Map();
  for (const link of nodes.flatMap(({ id }) => linksOf(id))) {
    if (!states.has(link.id) || pairs.has(`${link.id} ${link.from}`)) continue;
    const ends = [states.get(link.from), states.get(link.id)];
    const broken = ends.includes("disconnected") ? "disconnected" : ends.includes("unreachable") && "silent";
    pairs.set(`${link.from} ${link.id}`, { ...link, state: broken || link.state });
  }
  return [...pairs.values()];
}

/** @type {(index: number, all: number) => {x: number, y: number}} */
function position(index, all) {
  const angle = (2 * Math.PI * index) / all - (all === 2 ? Math.PI : Math.PI / 2);
  const radius = all === 1 ? 0 : all > FEW ? 150 : all === 4 ? 120 : 132;
  // An odd number of nodes has none at the bottom of the ring.
  const lower = all > 1 && all % 2 === 1 ? (radius * (1 - Math.cos(Math.PI / all))) / 2 : 0;
  return { x: WIDTH / 2 + 1.15 * radius * Math.cos(angle), y: HEIGHT / 2 + lower + radius * Math.sin(angle) };
}

/** @type {(nodes: Member[], links: Link[]) => import("./dom.js").Child} */
export function map(nodes, links) {
  const places = new Map(nodes.map(({ id }, index) => [id, position(index, nodes.length)]));
  const placeOf = (/** @type {number} */ id) => places.get(id) ?? { x: 0, y: 0 };
  const leader = nodes.find((node) => node.isLeader)?.id;
  const isFew = nodes.length <= FEW;
  const shown = links.filter(
    (it) => isFew || it.state === "active" || [it.from, it.id].includes(leader ?? 0),
  );
  const radius = isFew ? 34 : Math.min(24, 400 / nodes.length);
  const label = `Map of the cluster. ${leader ? `Node ${leader} leads.` : "There is no leader."}`;
  return h(
    "svg.map",
    { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, role: "img", "aria-label": label },
    shown.map((link) => edge(link, placeOf(link.from), placeOf(link.id), isFew, link.id === leader)),
    nodes.map((node) => vertex(node, placeOf(node.id), radius, isFew)),
  );
}

/** @type {(link: Link, a: DOMPointInit, b: DOMPointInit, isFew: boolean, isReverse: boolean) => import("./dom.js").Child} */
function edge(link, { x: x1 = 0, y: y1 = 0 }, { x: x2 = 0, y: y2 = 0 }, isFew, isReverse) {
  const total = link.sent === undefined ? undefined : link.sent + (link.received ?? 0);
  const isActive = link.state === "active";
  const width = isActive ? Math.max(1.5, Math.log10(total || 1) - (isFew ? 1 : 2.5)) : 1.5;
  const text = isActive ? traffic(total) : link.state;
  // With four nodes, two links cross in the centre, where their labels would cover each other.
  const isDiameter = Math.hypot(x1 + x2 - WIDTH, y1 + y2 - HEIGHT) < 1;
  const share = isDiameter ? 0.32 : 0.5;
  const middle = { x: x1 + share * (x2 - x1), y: y1 + share * (y2 - y1), dy: "0.35em" };
  return h(
    "g.edge",
    { key: `${link.from} ${link.id}`, class: `${link.state}${isReverse ? " reverse" : ""}` },
    h("title", {}, `${nodeName(link.from)} and ${nodeName(link.id)}: ${text}`),
    h("line", { x1, y1, x2, y2, "stroke-width": width.toFixed(1) }),
    isFew && link.state !== "idle" && h("text", middle, text),
  );
}

/** @type {(node: Member, at: {x: number, y: number}, r: number, isFew: boolean) => import("./dom.js").Child} */
function vertex({ id, state, isLeader, status }, { x, y }, r, isFew) {
  const role = isLeader ? "leader" : state === "healthy" ? (status?.role ?? "") : "";
  return h(
    "g.vertex",
    { key: id, class: isLeader ? "leader" : toneOf(state), transform: `translate(${x} ${y})` },
    h("title", {}, `${nodeName(id)}: ${state}`),
    isLeader && h("circle.halo", { r: r * 1.22 }),
    h("circle", { r }),
    h("text", { y: isFew && role ? -6 : 0, dy: "0.35em", "font-size": isFew ? 22 : r }, id),
    isFew && role && h("text.role", { y: 18 }, role),
  );
}
