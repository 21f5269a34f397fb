// Gives every view of a cluster something to show, with text that would be dangerous as markup.

import { coterie, until } from "./browser.js";

export const MARKUP = `<img src=x onerror="alert(1)"></td><script>alert('2')</script>&amp;`;
export const TRACE = "4bf92f3577b34da6a3ce929d0e0e4736";

export async function fill(cluster) {
  const post = (path, body, headers) =>
    until(path, () => cluster.call(1, path, { method: "POST", body, headers }));
  await coterie("run", "target/guests/server.wasm", "--name", "hello", "--replicas", 2);
  await cluster.put(1, "/v1/containers/next", '{"image":"hello"}');
  await cluster.put(1, "/v1/containers/train", '{"image":"hello","ports":[],"resources":{"gpus":2}}');
  // The gateway refuses a port that the cluster has not been allowed to use, so this instance is unhealthy.
  const address = `host:${new URL(cluster.urlOf(1)).port}`;
  await cluster.put(1, "/v1/mesh/services/orders/instances/a", JSON.stringify({ address }));
  await post("/v1/mesh/routes/hello/canary", '{"to":{"service":"next"}}');
  await post("/v1/mesh/routes/orders/canary", JSON.stringify({ to: { metadata: { version: MARKUP } } }));
  for (const entry of ["first entry", MARKUP]) await post("/v1/ledger", entry);
  await Promise.all(
    Array.from({ length: 40 }, (_, n) => cluster.put(1, `/v1/kv/app/visits/${n % 8}`, `${n}`)),
  );
  await cluster.put(1, `/v1/kv/${"long".repeat(256)}`, "x".repeat(100_000));
  await cluster.put(1, `/v1/kv/${encodeURIComponent(MARKUP)}`, MARKUP);
  await cluster.put(2, "/v1/kv/greeting", "hello", { traceparent: `00-${TRACE}-00f067aa0ba902b7-01` });
  await post("/v1/traces", JSON.stringify(applicationSpan()), { "Content-Type": "application/json" });
}

/** The caller of the traced write, in OTLP/JSON. */
function applicationSpan() {
  const attribute = (key) => ({ key, value: { stringValue: MARKUP } });
  const span = {
    traceId: TRACE,
    spanId: "00f067aa0ba902b7",
    name: MARKUP,
    startTimeUnixNano: `${Date.now() - 80}000000`,
    endTimeUnixNano: `${Date.now()}000000`,
    attributes: [attribute(MARKUP)],
    status: { code: 2, message: MARKUP },
  };
  const resource = { attributes: [{ key: "service.name", value: { stringValue: "<b>shop" } }] };
  return { resourceSpans: [{ resource, scopeSpans: [{ spans: [span] }] }] };
}
