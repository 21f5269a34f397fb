// The lines that a node has logged.

import { source } from "./cluster.js";
import { h } from "./dom.js";
import { clock } from "./format.js";
import { load, redraw, streamOf, watch } from "./store.js";
import { card, empty, field, note, terminal, toneOf, when } from "./widgets.js";

/** A node keeps no more. */
const LINES = 256;

let filter = "";

export function nodeLog() {
  const node = source();
  // Watching only the last line spares the node from writing out all of them every second.
  const last = watch(node, "/v1/log", { limit: 1 }).body?.[0];
  /** @type {import("./store.js").Answer<Reports["/v1/log"]>} */
  const answer = load(node, `/v1/log?limit=${LINES}`, `${last?.number} ${last?.at_ms}`);
  const oninput = (/** @type {{target: HTMLInputElement}} */ event) => {
    filter = event.target.value;
    redraw();
  };
  return card(
    `Log of node ${node}`,
    h("div.fields", {}, field("Filter", { type: "search", value: filter, oninput })),
    when(answer, (all) => lines(all, streamOf(node).startedAt)),
    note(`A node keeps ${LINES} lines. `, h("code", {}, `coterie logs ${node}`), " prints all of them."),
  );
}

/** @type {(all: Reports["/v1/log"], startedAt?: number) => import("./dom.js").Child} */
function lines(all, startedAt) {
  const wanted = filter.toLowerCase();
  const shown = all.filter((it) => `${it.level} ${it.service} ${it.text}`.toLowerCase().includes(wanted));
  if (shown.length === 0) return empty("No line matches.");
  const rows = shown.map(({ number, at_ms, level, service, text }) =>
    h(
      "div.line",
      { key: number, class: toneOf(level) },
      h("span.note", {}, `${clock(startedAt && startedAt + at_ms)} `),
      h("b", {}, `${level.padEnd(5)} ${service}: `),
      text,
    ),
  );
  return terminal("Log", rows);
}
