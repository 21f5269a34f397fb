// One trace: its spans as a tree, each with a bar on a common time axis.

import { source } from "./cluster.js";
import { h } from "./dom.js";
import { clock, nanos, nodeName, percent, plural } from "./format.js";
import { linkWith } from "./route.js";
import { load } from "./store.js";
import { badge, card, data, facts, gaps, note, when } from "./widgets.js";

const COLOURS = 5;
const INDENT_MAX = 12;
const TIMES = ["start_ns", "duration_ns", "time_ns"];

/** @param {string} id */
export function waterfall(id) {
  /** @type {import("./store.js").Answer<Trace>} */
  const answer = load(source(), `/v1/traces/${encodeURIComponent(id)}`, 0, parseExactly);
  return [
    h("p", {}, h("a", { href: linkWith({ trace: "" }) }, "← All traces")),
    card(["Trace ", data(id)], when(answer, draw)),
  ];
}

/** @param {string} json in which attributes may be integers of 64 bits, which a number would round */
function parseExactly(json) {
  /** @type {(key: string, value: any, context?: {source?: string}) => any} */
  const revive = (key, value, context) => {
    const isRounded = Number.isInteger(value) && !Number.isSafeInteger(value);
    return isRounded && !TIMES.includes(key) ? (context?.source ?? value) : value;
  };
  return JSON.parse(json, revive);
}

/** @param {Trace} trace */
function draw(trace) {
  const { spans } = trace;
  // Spans that only follow from the request can end after it.
  const total = Math.max(1, ...spans.map((it) => it.start_ns + it.duration_ns));
  const ticks = [0, 0.5, 1].map((share) => h("span", {}, share ? nanos(total * share) : "0"));
  const started = clock(Number(trace.start_unix_ns) / 1e6);
  return [
    h("p", {}, `${nanos(trace.duration_ns)}, ${plural(spans.length, "span")}, started at ${started}`),
    h("div.axis", { "aria-hidden": true }, ticks),
    spans.map((span, index) => row(span, total, isAside(spans, index))),
    note(
      "Colours stand for nodes. The request has not waited for pale spans. Open a span for its attributes.",
      trace.clock_error_ns !== null && ` Clocks differ by up to ${nanos(trace.clock_error_ns)}.`,
    ),
    gaps(trace),
  ];
}

/**
 * Whether a span, or one of its ancestors, only follows from its parent. Spans are in tree order.
 * @type {(spans: Span[], index: number) => boolean}
 */
function isAside(spans, index) {
  const { follows_from, depth } = spans[index];
  const parent = spans.findLastIndex((it, place) => place < index && it.depth < depth);
  return follows_from || (parent >= 0 && isAside(spans, parent));
}

/** @type {(span: Span, total: number, isPale: boolean) => import("./dom.js").Child} */
function row(span, total, isPale) {
  const peer = span.attributes["coterie.peer"];
  const bar = h("rect", {
    class: `${span.error === null ? `colour${(span.node ?? 0) % COLOURS}` : "failed"}${isPale ? " pale" : ""}`,
    x: percent(Math.min(span.start_ns, total * 0.996), total),
    width: percent(Math.max(span.duration_ns, total * 0.004), total),
    height: "100%",
    rx: 2,
  });
  const indent = { paddingLeft: `${Math.min(span.depth, INDENT_MAX) * 0.8}em` };
  return h(
    "details.span",
    {},
    h("summary", {}, [
      h(
        "span",
        { style: indent },
        data(span.name),
        peer !== undefined && ` → ${text(peer)} `,
        span.error !== null && badge("error"),
      ),
      h("span.note", {}, span.node ? nodeName(span.node) : data(span.service)),
      h("span.number", {}, nanos(span.duration_ns)),
      h("svg.bar", { "aria-hidden": true }, bar),
    ]),
    facts({ Error: span.error, "Starts after": nanos(span.start_ns), ...attributesOf(span) }),
    span.events.map((it) => [h("h3", {}, `${it.name} after ${nanos(it.time_ns)}`), facts(attributesOf(it))]),
  );
}

/** @param {unknown} value */
const text = (value) => (typeof value === "string" ? value : JSON.stringify(value));

/** @param {{attributes: Record<string, unknown>}} owner */
const attributesOf = ({ attributes }) =>
  Object.fromEntries(Object.entries(attributes).map(([name, value]) => [name, data(text(value))]));
