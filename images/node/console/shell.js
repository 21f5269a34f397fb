// The node's shell: the same commands as on its serial port.

import { act, isRunning } from "./actions.js";
import { chosen, source } from "./cluster.js";
import { h } from "./dom.js";
import { Failure, request } from "./session.js";
import { redraw } from "./store.js";
import { card, field, form, note, terminal } from "./widgets.js";

const KEPT = 200;
const COMMAND_MS = 60_000;
const EXAMPLES = ["help", "raft status", "raft nodes", "net", "node memory", "trace latency"];

/** @type {{id: number, node: number, line: string, output: string, hasFailed: boolean}[]} */
let transcript = [];
/** @type {string[]} */
let history = [];
/** How far the user has gone back in the history, and what they had typed before. */
let recall = { steps: 0, draft: "" };
let pinned = 0;

addEventListener("hashchange", () => {
  pinned = 0;
});

/** The node that runs commands. It stays the same during a failover: `poweroff` must not hit another one. */
export function shellNode() {
  pinned ||= source();
  return chosen() || pinned;
}

export function shell() {
  const entries = transcript.map(({ id, node, line, output, hasFailed }) =>
    h(
      "div",
      { key: id },
      h("b", {}, `node${node}> ${line}`),
      h("pre", { class: hasFailed && "bad" }, output),
    ),
  );
  const examples = EXAMPLES.map((line) => h("button", { type: "button", onclick: () => run(line) }, line));
  const prompt = form(
    ({ line }, element) => run(line, () => element.reset()),
    field(`node${shellNode()}>`, { name: "line", "aria-label": "Command", onkeydown }),
    h("button.primary", { "aria-disabled": isRunning("shell") }, "Run"),
  );
  return card(
    `Shell of node ${shellNode()}`,
    terminal("Output", entries.length > 0 ? entries : note("Type help to list the commands.")),
    h("div.prompt", {}, prompt),
    h("div.chips", {}, examples),
    note("Up and Down recall earlier commands, and clear empties the screen."),
  );
}

/** @type {(line: string, onAccepted?: () => void) => void} */
function run(line, onAccepted) {
  if (line.trim() === "") return;
  if (line.trim() === "clear") {
    transcript = [];
    onAccepted?.();
    redraw();
    return;
  }
  act("shell", async () => {
    const entry = { id: performance.now(), node: shellNode(), line, output: "…", hasFailed: false };
    transcript = [...transcript, entry].slice(-KEPT);
    history = [line, ...history.filter((old) => old !== line)].slice(0, KEPT);
    recall = { steps: 0, draft: "" };
    onAccepted?.();
    redraw();
    document.querySelector(".terminal")?.scrollTo({ top: 0 });
    try {
      entry.output = await request(entry.node, "/v1/shell", {
        method: "POST",
        body: line,
        timeoutMs: COMMAND_MS,
      });
    } catch (error) {
      Object.assign(entry, { output: /** @type {Error} */ (error).message, hasFailed: true });
      if (error instanceof Failure && error.status === 401) throw error;
    }
    return "";
  });
}

/** @param {KeyboardEvent & {target: HTMLInputElement}} event */
function onkeydown(event) {
  if (event.key !== "ArrowUp" && event.key !== "ArrowDown") return;
  event.preventDefault();
  if (recall.steps === 0) recall.draft = event.target.value;
  recall.steps = Math.max(0, Math.min(history.length, recall.steps + (event.key === "ArrowUp" ? 1 : -1)));
  event.target.value = history[recall.steps - 1] ?? recall.draft;
}
