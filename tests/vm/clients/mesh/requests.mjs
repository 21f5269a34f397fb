// Names, paths, fields and files as applications and people write them.

import assert from "node:assert/strict";
import { once } from "node:events";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { COOKIES, PROTOCOLS, serve } from "./app.mjs";
import * as rig from "./rig.mjs";

/** Returns the request as the application has seen it. Every URL leads to the node. */
async function curl(...words) {
  const options = [
    "-qsS",
    "--fail-with-body",
    "--noproxy",
    "*",
    "--connect-to",
    `::${rig.HOST}:${rig.MESH_PORT}`,
  ];
  return JSON.parse(await rig.run("curl", [...options, ...words]));
}

async function getByHttp2(t, host, path, fields) {
  const stream = rig.connect(t).request({ ":authority": host, ":path": path, ...fields });
  const [headers] = await once(stream, "response");
  return { status: headers[":status"], headers, body: await text(stream) };
}

test("full host names and wildcards have route tables", async (t) => {
  await serve(t, "web");
  for (const table of ["shop.example.com", "*.example.com"]) {
    const rule = { backends: [{ service: "web" }], request_headers: { set: { table } } };
    await rig.configure(`routes/${table}`, { rules: [rule] });
  }
  assert.equal((await curl("http://Shop.Example.com:8080/")).headers.table, "shop.example.com");
  assert.equal((await curl("http://blog.example.com/")).headers.table, "*.example.com");
  assert.equal((await rig.get("example.com", "/")).status, 404);
});

test("the application learns the scheme and the host that the client has used", async (t) => {
  await serve(t, "inner");
  await rig.configure("routes/outer", {
    rules: [{ backends: [{ service: "inner" }], rewrite: { host: "inner" } }],
  });
  for (const version of ["--http1.1", "--http2-prior-knowledge"]) {
    const { headers } = await curl(version, "http://outer:8080/");
    const seen = [headers.host, headers["x-forwarded-proto"], headers["x-forwarded-host"]];
    assert.deepEqual(seen, ["inner", "http", "outer:8080"]);
  }
});

test("an S3 signature of a path with two slashes stays valid", async (t) => {
  await serve(t, "storage");
  await rig.configure("routes/storage", { rules: [{ matches: [{ path: { prefix: "/api" } }] }] });
  for (const path of ["/api/bucket/key", "/api/bucket//key"]) {
    await rig.run("python3", ["s3.py", rig.MESH + path, "storage"]);
  }
  assert.equal((await curl("--path-as-is", "http://storage/api/x/..//key")).url, "/api/key");
});

for (const protocol of PROTOCOLS) {
  test(`five cookies of 4,000 bytes pass in both directions, with an ${protocol} instance`, async (t) => {
    const usual = await serve(t, `usual-${protocol}`, { protocol });
    const raised = await serve(t, `raised-${protocol}`, { protocol, head_max_bytes: 32_768 });
    const cookie = COOKIES.join("; ");
    for (const get of [rig.get, getByHttp2.bind(null, t)]) {
      const [sent, received] = [await get(raised.name, "/", { cookie }), await get(raised.name, "/cookies")];
      assert.deepEqual([sent.status, received.status], [200, 200]);
      assert.equal(JSON.parse(sent.body).headers.cookie, cookie);
      assert.deepEqual(received.headers["set-cookie"], COOKIES);
      assert.equal((await get(raised.name, "/", { cookie: `${cookie}; ${cookie}` })).status, 431);
      assert.equal((await get(usual.name, "/cookies")).status, 502);
    }
  });
}

test("checks follow the health service of gRPC", async (t) => {
  const server = await rig.serveGrpc(t, "checked", { check: { grpc: true, grpc_service: "test.Calls" } });
  const health = async () => (await rig.report("/v1/mesh/health/checked")).instances[0].health;
  for (const [status, expected] of Object.entries({ NOT_SERVING: "unhealthy", SERVING: "healthy" })) {
    server.stdin.write(`${status}\n`);
    await rig.until(`the instance is ${expected}`, async () => (await health()) === expected, 10_000);
  }
});

test("a YAML file has durations, sizes, dashes and a byte order mark", async (t) => {
  await serve(t, "orders");
  const yaml = `\ufeffservices:
  orders:
    connect-timeout-ms: 5s
    head_max_bytes: 32Ki
routes:
  orders:
    rules:
      - timeout_ms: 500ms
`;
  await rig.coterie("apply", rig.temporaryFile("mesh.yaml", yaml));
  const { policy } = await rig.report("/v1/mesh/services/orders");
  assert.deepEqual([policy.connect_timeout_ms, policy.head_max_bytes], [5000, 32_768]);
  const startedAt = performance.now();
  assert.equal((await rig.get("orders", "/silence")).status, 504);
  const ms = performance.now() - startedAt;
  assert.ok(ms > 450 && ms < 5000, `the timeout takes ${ms} ms`);
});
