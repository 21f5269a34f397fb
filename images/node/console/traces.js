// The latest traces of all nodes.

import { read, writeCommand } from "./cluster.js";
import { h } from "./dom.js";
import { age, nanos, nodeName } from "./format.js";
import { go, linkWith, parameter } from "./route.js";
import { waterfall } from "./waterfall.js";
import { badge, card, data, empty, field, form, gaps, meter, table, when } from "./widgets.js";

export function traces() {
  if (parameter("trace")) return waterfall(parameter("trace"));

  const [service, operation, min_ms, error] = ["service", "operation", "min_ms", "error"].map(parameter);
  const filters = form(
    (values) => go({ error: "", ...values }),
    field("Service", { name: "service", value: service }),
    field("Operation", { name: "operation", value: operation, placeholder: "SET" }),
    field("At least (ms)", { name: "min_ms", value: min_ms, type: "number", min: 0, step: 0.001 }),
    field("Only errors", { name: "error", type: "checkbox", value: "true", checked: Boolean(error) }),
    h("button", {}, "Filter"),
  );
  const answer = read("/v1/traces", { service, operation, min_ms, error });
  return card(
    "Latest traces",
    filters,
    when(answer, (report) => list(report, Boolean(service || operation || min_ms || error))),
  );
}

/** @type {(report: Reports["/v1/traces"], isFiltered: boolean) => import("./dom.js").Child} */
function list(report, isFiltered) {
  const rows = report.traces;
  const longest = Math.max(...rows.map((it) => it.duration_ns));

  const none = isFiltered
    ? empty("No trace matches.")
    : empty("No traces yet. Send a request:", writeCommand());
  return [
    table(
      { label: "Traces", rows, key: (it) => it.trace_id, none, isFeed: true },
      {
        Request: (it) => [
          h("a", { href: linkWith({ trace: it.trace_id }) }, data(it.operation || it.trace_id)),
          " ",
          it.error && badge("error"),
        ],
        HTTP: (it) => it.method && data([it.method, it.path].filter(Boolean).join(" ")),
        "#Status": (it) => it.status,
        "#Took": (it) => nanos(it.duration_ns),
        Relative: (it) => meter(it.duration_ns, longest, nanos(it.duration_ns)),
        Where: (it) => (it.node ? nodeName(it.node) : data(it.service)),
        "#When": (it) => age(it.age_ms),
      },
    ),
    gaps(report),
  ];
}
