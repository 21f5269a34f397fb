// Many transfers and calls at the same time, in HTTP/2.

import assert from "node:assert/strict";
import { once } from "node:events";
import { buffer } from "node:stream/consumers";
import { test } from "node:test";
import { besideAnotherService, DOWNLOAD, FILE, PROTOCOLS, serve } from "./app.mjs";
import * as rig from "./rig.mjs";

async function downloadWithPause(session, service) {
  const stream = session.request({ ":authority": service, ":path": "/download" }).on("error", rig.ignore);
  const [[headers]] = await Promise.all([once(stream, "response"), rig.sleep(10_000)]);
  assert.equal(headers[":status"], 200);
  assert.ok(DOWNLOAD.equals(await buffer(stream)), `the file differs; reset code ${stream.rstCode}`);
}

for (const protocol of PROTOCOLS) {
  for (const connections of [100, 1]) {
    const where = `on ${connections === 1 ? "one connection" : "100 connections"}, to an ${protocol} instance`;

    test(`100 uploads of 200 KB ${where}`, async (t) => {
      const { name } = await serve(t, `up-${protocol}-${connections}`, { protocol });
      const load = ["-n", 100, "-c", connections, "-m", 100 / connections, "-N", 60];
      const request = [
        "-d",
        rig.temporaryFile("file", FILE),
        "-H",
        `:authority: ${name}`,
        `${rig.MESH}/upload`,
      ];
      await besideAnotherService(t, async () => {
        const output = await rig.run("h2load", [...load, ...request]);
        assert.match(output.match(/^requests: .*\n.*/m)[0], / 100 succeeded.*\n.* 100 2xx/);
      });
    });

    test(`100 downloads pause for 10 s ${where}`, { timeout: 90_000 }, async (t) => {
      const { name } = await serve(t, `down-${protocol}-${connections}`, { protocol });
      const sessions = await rig.times(connections, () => rig.connect(t));
      await besideAnotherService(t, async () => {
        const download = (index) => downloadWithPause(sessions[index % connections], name).catch(String);
        const failures = (await rig.times(100, download)).filter(Boolean);
        assert.equal(failures.length, 0, `${failures.length} have failed: ${[...new Set(failures)]}`);
      });
    });
  }
}

for (const calls of [100, 101, 300]) {
  test(`${calls} calls are in progress on one gRPC channel`, async (t) => {
    await rig.serveGrpc(t, `calls${calls}`);
    assert.deepEqual(await rig.callGrpc(`calls${calls}`, "Meet", { calls }), { OK: calls });
  });
}

test("nothing is left afterwards", () => rig.assertReleased());
