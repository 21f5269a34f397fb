// Terms and elections, from the memories of all nodes.

import { current, leader, members } from "./cluster.js";
import { h } from "./dom.js";
import { age, clock, count, millis, nodeName, percent, period } from "./format.js";
import { isPaused, streamOf } from "./store.js";
import { badge, card, empty, note, scroller, table } from "./widgets.js";

/** @typedef {Reports["/v1/raft/elections"][0] & {at?: number}} Election */
/** @typedef {{term: number, at?: number, lengthMs: number, from: number, width: number}} Column */

const TERMS_SHOWN = 24;
const [TOP, LANE, LEFT] = [44, 32, 64];

let now = Date.now();

export function elections() {
  if (!isPaused()) now = Date.now();
  const all = merged();
  const none = empty("No election has been seen yet.");
  return [
    card(
      "Timeline of terms",
      all.length > 0 ? timeline(all) : none,
      note(
        "A bar is a term as leader, and a ring an election that was not won. Long terms are shortened. ",
        h("a", { href: "#/overview" }, "Disconnect the leader"),
        " to cause an election.",
      ),
    ),
    card(
      "Elections",
      table(
        { label: "Elections", rows: all.toReversed(), key: (it) => `${it.term} ${it.candidate}`, none },
        {
          Term: (it) => it.term,
          Candidate: (it) => nodeName(it.candidate),
          Outcome: (it) => badge(it.outcome),
          Started: (it) => (it.at ? `${clock(it.at)}, ${age(now - it.at)}` : null),
          "#Took": (it) => millis(it.duration_ms),
          "#Votes": (it) => count(it.votes),
        },
      ),
    ),
  ];
}

/** Only a candidate knows its votes. The others know when they first heard of a leader, maybe much later. */
function merged() {
  /** @type {Map<string, Election>} */
  const all = new Map();
  for (const node of members()) {
    const { startedAt } = streamOf(node);
    for (const election of current(node, "/v1/raft/elections") ?? []) {
      const key = `${election.term} ${election.candidate}`;
      const old = all.get(key);
      const at = startedAt && startedAt + election.started_ms;
      const isEarlier = old?.duration_ms === null && (at ?? Infinity) < (old.at ?? Infinity);
      if (!old || isEarlier || election.duration_ms !== null) all.set(key, { ...election, at });
    }
  }
  return [...all.values()].sort((a, b) => a.term - b.term || a.candidate - b.candidate);
}

/**
 * Terms last from milliseconds to months, so a column grows with the logarithm of its time.
 * @param {Election[]} all
 * @returns {Column[]}
 */
function columnsOf(all) {
  const starts = [...new Map(all.map(({ term, at }) => [term, at]))].slice(-TERMS_SHOWN);
  let end = 0;
  return starts.map(([term, at], index) => {
    const lengthMs = at ? Math.max(0, (starts[index + 1]?.[1] ?? now) - at) : 0;
    const width = 68 + Math.round(12 * Math.log2(1 + lengthMs / 1000));
    end += width;
    return { term, at, lengthMs, from: end - width, width };
  });
}

/** @param {Election[]} all */
function timeline(all) {
  const columns = columnsOf(all);
  const shown = all.filter(({ term }) => term >= columns[0].term);
  const candidates = shown.map(({ candidate }) => candidate);
  const lanes = [...new Set([...candidates, ...members().slice(0, 5)])].sort((a, b) => a - b);
  const total = columns.reduce((sum, { width }) => sum + width, 0);
  const height = TOP + lanes.length * LANE;
  const middle = (/** @type {number} */ node) => TOP + (lanes.indexOf(node) + 0.5) * LANE;
  const draw = (/** @type {Column} */ column) => {
    const isLatest = column === columns.at(-1);
    const own = shown.filter(({ term }) => term === column.term);
    return h(
      "svg",
      { key: column.term, x: percent(column.from, total), width: percent(column.width, total) },
      h("line.grid", { x1: 0.5, x2: 0.5, y2: height }),
      h("text.strong", { x: 6, y: 14 }, `term ${column.term}`),
      h("text", { x: 6, y: 31 }, clock(column.at)),
      own.map((it) => mark(it, column, middle(it.candidate), isLatest && it.candidate === leader())),
    );
  };
  const names = lanes.map((node) => h("text", { y: middle(node), dy: "0.35em" }, nodeName(node)));
  const rules = lanes.map((node) => h("line.grid", { x2: "100%", y1: middle(node), y2: middle(node) }));
  const attributes = {
    height,
    style: { minWidth: `${total}px` },
    role: "img",
    "aria-label": "Leaders by term",
  };
  return h(
    "div.timeline",
    {},
    h("svg.chart", { width: LEFT, height, "aria-hidden": true }, names),
    scroller("Timeline", h("svg.chart", attributes, rules, columns.map(draw))),
  );
}

/** @type {(election: Election, column: Column, y: number, isLeading: boolean) => import("./dom.js").Child} */
function mark({ outcome, candidate }, { lengthMs }, y, isLeading) {
  if (outcome !== "won") return h("circle.lost", { key: candidate, cx: 14, cy: y, r: 6 });
  return h(
    "g.term",
    { key: candidate, class: isLeading && "leading" },
    h("rect", { y: y - 11, width: "100%", height: 22, rx: 6 }),
    h("text", { x: 8, y, dy: "0.35em" }, lengthMs > 0 && period(lengthMs)),
  );
}
