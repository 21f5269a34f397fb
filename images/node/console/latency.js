// Histograms of the latency of each operation, merged over all nodes.

import { read } from "./cluster.js";
import { h } from "./dom.js";
import { count, nanos, percent, plural } from "./format.js";
import { linkTo, linkWith, parameter } from "./route.js";
import { card, data, empty, gaps, note, table, when } from "./widgets.js";

/** @typedef {Reports["/v1/tracing/latency"]["operations"][0]} Operation */
/** @typedef {{first: number, length: number}} Range of exponents: bucket `e` ends at 2 to the `e` ns */

const [TOP, HEIGHT] = [40, 150];
const BUCKETS_MIN = 8;

/** @type {string | undefined} */
let busiest;

export function latency() {
  return when(read("/v1/tracing/latency"), (report) => {
    const rows = report.operations.filter(({ n }) => n > 0);
    if (rows.length === 0)
      return empty("No request has been timed. Is tracing off?", "coterie up --trace 5/s");
    const named = (/** @type {string | undefined} */ name) => rows.find((it) => it.operation === name);
    // Chosen once, so that the chart does not jump between operations.
    const first = named(busiest) ?? rows.reduce((a, b) => (b.n > a.n ? b : a));
    busiest = first.operation;
    const shown = named(parameter("operation")) ?? first;
    const traces = h("a", { href: linkTo("traces", { operation: shown.operation }) }, "Its latest traces");
    const slowest = h("a", { href: linkTo("traces", { trace: shown.exemplar }) }, "A slow example");
    const summary = `${plural(shown.n, "request")} since the nodes started. `;
    return [
      card(data(shown.operation), histogram(shown), note(summary, traces, " ", shown.exemplar && slowest)),
      card("All operations", operations(rows, shown), gaps(report)),
    ];
  });
}

/** @type {(operations: Operation[]) => Range} */
function rangeOf(operations) {
  const exponents = operations.flatMap(({ buckets = [] }) => buckets.map((it) => Math.log2(it.below_ns)));
  if (exponents.length === 0) return { first: 16, length: BUCKETS_MIN };
  const [low, high] = [Math.min(...exponents), Math.max(...exponents)];
  const length = Math.max(BUCKETS_MIN, high - low + 1);
  return { first: low - Math.floor((length - (high - low + 1)) / 2), length };
}

/** @type {(operation: Operation, range: Range, top: number, height: number) => import("./dom.js").Child} */
function bars({ buckets = [] }, { first, length }, top, height) {
  const most = Math.max(...buckets.map(({ n }) => n));
  return buckets.map(({ below_ns, n }) => {
    const size = Math.max(2, (height * n) / most);
    const x = percent(Math.log2(below_ns) - first + 0.05, length);
    const title = `${nanos(below_ns / 2)} to ${nanos(below_ns)}: ${plural(n, "request")}`;
    const shape = { x, y: top + height - size, width: percent(0.9, length), height: size, rx: 2 };
    return h("rect.bucket", { key: below_ns, ...shape }, h("title", {}, title));
  });
}

/** @param {Operation} operation */
function histogram(operation) {
  const range = rangeOf([operation]);
  const { first, length } = range;
  const x = (/** @type {number} */ ns) => percent(Math.max(0, Math.log2(ns) - first + 1), length);
  const step = Math.ceil(length / 5);
  const ticks = Array.from({ length: Math.floor((length - 1) / step) }, (_, index) => {
    const ns = 2 ** (first - 1 + (index + 1) * step);
    return h("text", { x: x(ns), y: TOP + HEIGHT + 18, "text-anchor": "middle" }, nanos(ns));
  });
  const marks = Object.entries({ p50: operation.p50_ns, p99: operation.p99_ns }).map(([name, ns], index) => {
    const isRight = Number.parseFloat(x(ns)) > 60;
    const label = { x: x(ns), y: 12 + 16 * index, dx: isRight ? -5 : 5, "text-anchor": isRight && "end" };
    return [
      h("line.mark", { x1: x(ns), x2: x(ns), y1: 2 + 16 * index, y2: TOP + HEIGHT }),
      h("text.strong", label, `${name} ${nanos(ns)}`),
    ];
  });
  const attributes = { height: TOP + HEIGHT + 24, role: "img", "aria-label": "Histogram of latencies" };
  const axis = h("line.grid", { x2: "100%", y1: TOP + HEIGHT, y2: TOP + HEIGHT });
  return h("svg.chart", attributes, axis, bars(operation, range, TOP, HEIGHT), marks, ticks);
}

/** @type {(rows: Operation[], shown: Operation) => import("./dom.js").Child} */
function operations(rows, shown) {
  const range = rangeOf(rows);
  const link = (/** @type {Operation} */ { operation }) => {
    const attributes = { href: linkWith({ operation }), "aria-current": operation === shown.operation };
    return h("a", { ...attributes, onclick: () => scrollTo(0, 0) }, data(operation));
  };
  return table(
    { label: "Operations", rows, key: (it) => it.operation },
    {
      Operation: link,
      Distribution: (it) => h("svg.small", { "aria-hidden": true }, bars(it, range, 0, 20)),
      "#Requests": (it) => count(it.n),
      "#Errors": (it) => count(it.errors),
      "#p50": (it) => nanos(it.p50_ns),
      "#p90": (it) => nanos(it.p90_ns),
      "#p99": (it) => nanos(it.p99_ns),
      "#p99.9": (it) => nanos(it.p999_ns),
    },
  );
}
