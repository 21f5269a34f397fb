// The frame of the page: navigation, notices, and the view that the address names.

import { askForToken, forgetToken, offerToken, toast, tokenPanel } from "./actions.js";
import { automatic, chosen, isOffline, isOnline, leader, members, source, statusOf } from "./cluster.js";
import { containers } from "./containers.js";
import { h, patch } from "./dom.js";
import { elections } from "./elections.js";
import { keys } from "./keys.js";
import { latency } from "./latency.js";
import { ledger } from "./ledger.js";
import { nodeLog } from "./node-log.js";
import { overview } from "./overview.js";
import { raftLog } from "./raft-log.js";
import { go, linkTo, parameter, route } from "./route.js";
import { services } from "./services.js";
import { refresh, session, stored, urlOf } from "./session.js";
import { shell, shellNode } from "./shell.js";
import { isPaused, pause, redraw, start, streamOf } from "./store.js";
import { traces } from "./traces.js";
import { empty } from "./widgets.js";

/** @type {Map<string, [string, () => import("./dom.js").Child]>} */
const VIEWS = new Map([
  ["overview", ["Overview", overview]],
  ["elections", ["Elections", elections]],
  ["raft-log", ["Log and snapshots", raftLog]],
  ["keys", ["Keys", keys]],
  ["ledger", ["Ledger", ledger]],
  ["services", ["Services", services]],
  ["containers", ["Containers", containers]],
  ["traces", ["Traces", traces]],
  ["latency", ["Latency", latency]],
  ["node-log", ["Node log", nodeLog]],
  ["shell", ["Shell", shell]],
]);

/** What the session was last refreshed for. */
let refreshedFor = "";
let startProblem = "";

/** @param {string} id */
const element = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

function draw() {
  const { view } = route();
  const [title, content] = VIEWS.get(view) ?? ["Not found", () => empty("The console has no such view.")];
  const isReady = session.home > 0 && !session.isLocked;
  const watched = () => (content === overview ? members() : [source()]);
  document.title = `${title} · Coterie`;
  const links = [...VIEWS].map(([name, [label]]) =>
    h("a", { href: linkTo(name), "aria-current": name === view ? "page" : null }, label),
  );
  patch(element("views"), links);
  patch(element("state"), isReady ? state() : []);
  patch(element("main"), [
    h("div.heading", {}, h("h1", { tabindex: -1 }, title), isReady && picker(view === "shell")),
    h("div", { role: "status" }, isReady ? notice() : startProblem && h("p.notice.bad", {}, startProblem)),
    h("div", { "aria-live": "polite" }, isReady && watched().flatMap(warnings)),
    tokenPanel(),
    isReady &&
      h("div.view", { key: view, class: `${view}${isOffline(source()) ? " stale" : ""}` }, content()),
  ]);
  patch(element("toast"), [toast()]);
  keepSessionCurrent(isReady);
}

/** Another node, other members or a restart may mean other addresses, or another token. */
function keepSessionCurrent(isReady = false) {
  const node = isReady ? automatic() : 0;
  const { state } = streamOf(node);
  if (session.isLocked || (isReady && !["online", "locked"].includes(state ?? ""))) {
    refreshedFor = "";
    return;
  }
  const reason = isReady ? `${node} ${state} ${members()}` : "start";
  if (reason === refreshedFor) return;
  refreshedFor = reason;
  refresh(node).then(
    () => {
      startProblem = "";
      redraw();
    },
    (error) => {
      [startProblem, refreshedFor] = [error.message, ""];
    },
  );
}

function state() {
  const status = statusOf(automatic());
  const [tone, text] = leader() ? ["good", `Node ${leader()} leads`] : ["bad", "No leader"];
  const mayWrite = session.info?.may_write;
  const toggleToken = () => (mayWrite ? forgetToken() : askForToken());
  return [
    h("span", { role: "status" }, status && h("span.badge", { class: tone }, text)),
    h("button", { type: "button", onclick: () => pause(!isPaused()) }, [
      isPaused() ? "Resume" : "Pause",
      h("span.wide", {}, " updates"),
    ]),
    h("button", { type: "button", onclick: toggleToken }, mayWrite ? "Lock" : "Unlock"),
  ];
}

/** @param {boolean} isShell commands never move to another node by themselves */
function picker(isShell) {
  const value = String((isShell ? shellNode() : chosen()) || "");
  const onchange = (/** @type {{target: HTMLSelectElement}} */ event) => go({ node: event.target.value });
  const options = [
    !isShell && h("option", { value: "" }, `automatic (node ${automatic()})`),
    members().map((id) => h("option", { key: id, value: id }, `node ${id}`)),
  ];
  const select = h("select", { id: "node", value, onchange }, options);
  return h("div.picker", {}, h("label.wide", { for: "node" }, isShell ? "Run on" : "Read from"), select);
}

function notice() {
  const [node, { home }] = [source(), session];
  if (isPaused()) return h("p.notice", {}, "Updates are paused.");
  const { refusal } = streamOf(node);
  if (refusal) return h("p.notice.bad", {}, `Node ${node} sends no updates: ${refusal}`);
  if (chosen() && !statusOf(node) && isOffline(node)) {
    const back = h("a", { href: linkTo(route().view, { node: "" }) }, "Read from another node");
    return h("p.notice.bad", {}, `Node ${node} does not answer. `, back);
  }
  if (isOffline(node)) {
    const text = "No node answers; this is the last known state. The page keeps trying. Start them with ";
    return h("p.notice.bad", {}, text, h("code", {}, "coterie up"), ".");
  }
  if (!isOffline(home) || !isOnline(node)) return null;
  // Each node is an origin with its own storage. The token is added late, so that no copied link has it.
  const onclick = (/** @type {Event} */ event) => {
    event.preventDefault();
    location.assign(`${urlOf(node)}/${session.token && `#token=${session.token}`}`);
  };
  const link = h("a", { href: `${urlOf(node)}/`, onclick }, `Open the console of node ${node}`);
  return h("p.notice", {}, `Node ${home} does not answer, so this page now reads from node ${node}. `, link);
}

/** @param {number} node */
function warnings(node) {
  const texts = statusOf(node)?.warnings?.split(" | ") ?? [];
  return texts.map((text) => h("p.notice", {}, `Node ${node}: ${text}`));
}

/** Takes the token out of the address, where others could see it and the history would keep it. */
function takeToken() {
  const token = /^#token=(.*)/.exec(location.hash)?.[1];
  if (token === undefined) return;
  history.replaceState(null, "", location.pathname);
  refreshedFor = session.home ? refreshedFor : "start";
  offerToken(token).then(() => {
    refreshedFor = "";
  });
}

/** On a phone, the navigation scrolls sideways. */
function revealLink() {
  document.querySelector("#views [aria-current]")?.scrollIntoView({ block: "nearest", inline: "center" });
}

const place = () => `${route().view} ${parameter("trace")} ${parameter("name")}`;
let shownPlace = place();

addEventListener("hashchange", () => {
  takeToken();
  pause(false);
  if (place() === shownPlace) return;
  shownPlace = place();
  scrollTo(0, 0);
  revealLink();
  /** @type {HTMLElement} */ (
    document.querySelector(".prompt input") ?? document.querySelector("h1")
  ).focus();
});
addEventListener("storage", () => {
  if (stored() === session.token) return;
  session.token = stored();
  refresh(session.home && automatic()).then(redraw, redraw);
});
element("skip").onclick = (event) => {
  event.preventDefault();
  document.querySelector("h1")?.focus();
};

takeToken();
start(draw);
revealLink();
// Ages go on, and fetches that had to wait are made.
setInterval(() => document.hidden || isPaused() || redraw(), 1000);
