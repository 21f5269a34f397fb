// How busy each processor of a node is.

import { isOffline } from "./cluster.js";
import { count } from "./format.js";
import { watch } from "./store.js";
import { card, table } from "./widgets.js";

/**
 * A card with the rates since the node's previous report, if the node has several processors.
 * @param {number} node
 */
export function processors(node) {
  const { body, before } = watch(node, "/v1/processors");
  if (!body || body.processors.length < 2 || isOffline(node)) return null;
  const elapsedMs = body.uptime_ms - (before?.uptime_ms ?? Number.POSITIVE_INFINITY);
  /** @type {(processor: number, name: "busy_ms" | "jobs" | "received" | "passed") => number | undefined} */
  const perSecond = (processor, name) => {
    const [now, old] = [body.processors[processor]?.[name], before?.processors[processor]?.[name]];
    return typeof now === "number" && typeof old === "number" && elapsedMs > 0
      ? (1000 * (now - old)) / elapsedMs
      : undefined;
  };
  return card(
    `Processors of node ${node}`,
    table(
      { label: "Processors", rows: body.processors, key: (it) => it.processor },
      {
        Processor: (it) => `${it.processor} (${it.processor === 0 ? "event loop" : "worker"})`,
        "#Busy": (it) => percent(perSecond(it.processor, "busy_ms")),
        "#Jobs/s": (it) => count(perSecond(it.processor, "jobs")),
        "#Queue": (it) => count(it.queue),
        "#Frames/s": (it) => count(perSecond(it.processor, "received")),
        "#Passed on/s": (it) => count(perSecond(it.processor, "passed")),
        "#Flows": (it) => count(it.flows),
      },
    ),
  );
}

/**
 * A job counts when it ends, so a second can have a little more than 1,000 ms.
 * @param {number | undefined} msPerSecond
 */
function percent(msPerSecond) {
  return msPerSecond === undefined ? null : `${Math.min(100, Math.round(msPerSecond / 10))} %`;
}
