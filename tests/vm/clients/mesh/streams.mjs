// Clients that leave, and clients that want everything.

import assert from "node:assert/strict";
import { once } from "node:events";
import net from "node:net";
import { test } from "node:test";
import { besideAnotherService, serve } from "./app.mjs";
import * as rig from "./rig.mjs";

for (const [path, state] of Object.entries({ "/events": "with a head", "/silence": "without a head" })) {
  test(`the application sees 600 event streams ${state} close within 3 s`, async (t) => {
    const app = await serve(t, "events");
    const delays = [];
    await besideAnotherService(t, async () => {
      for (let visitor = 1; visitor <= 600; visitor++) {
        const url = `${path}?${visitor}`;
        const request = rig.request(app.name, url, { accept: "text/event-stream" }).on("error", rig.ignore);
        const arrival = path === "/silence" ? [once(app, `open ${url}`)] : [];
        const [response] = await Promise.race([once(request, "response"), ...arrival]);
        request.destroy();
        if (response)
          assert.equal(response.statusCode, 200, `visitor ${visitor} gets ${response.statusCode}`);
        const leftAt = performance.now();
        app.once(`close ${url}`, () => delays.push(performance.now() - leftAt));
      }
      await rig.sleep(3000);
    });
    t.diagnostic(`the longest delay is ${Math.round(Math.max(...delays))} ms`);
    assert.equal(delays.filter((ms) => ms <= 3000).length, 600);
    await rig.assertReleased();
  });
}

for (const [clients, bytes] of [
  [400, 10_000],
  [10, 3_000_000],
]) {
  for (const [name, command] of Object.entries({ QUIT: "QUIT\r\n", "a malformed command": "*1\r\n$x\r\n" })) {
    test(`Redis clients free their slots after ${name} and ${bytes} more bytes`, async () => {
      const connections = () => rig.metric("coterie_connections");
      const before = await connections();
      for (let client = 0; client < clients; client++) {
        const socket = net.connect({ port: rig.REDIS_PORT, host: rig.HOST, allowHalfOpen: true }).unref();
        socket.write(command + "x".repeat(10_000));
        const [reply] = await Promise.race([once(socket, "data"), rig.sleep(5000, ["no reply"])]);
        assert.match(String(reply), name === "QUIT" ? /^\+OK/ : /^-ERR Protocol error/);
        socket.on("error", rig.ignore).end(Buffer.alloc(bytes - 10_000, "x"), () => socket.destroy());
      }
      // The client that asks has one or two connections of its own.
      await rig.until("the slots are free", async () => (await connections()) <= before + 1, 5000);
      assert.equal(await rig.run("redis-cli", ["-p", rig.REDIS_PORT, "set", "key", "value"]), "OK\n");
    });
  }
}

for (const count of [512, 3000]) {
  test(`${count} WebSockets leave room for another service, and a shortage shows`, async (t) => {
    const { name } = await serve(t, `chat${count}`);
    const [open, errors] = [[], new Set()];
    const closeAll = () => open.map((socket) => socket.terminate());
    t.after(closeAll);
    let tried = 0;
    const visit = async () => {
      while (tried++ < count) {
        const socket = rig.webSocket(name);
        const note = (error) => errors.add(error.message);
        await once(socket, "open").then(() => open.push(socket), note);
      }
    };
    await besideAnotherService(t, () => rig.times(200, visit));
    t.diagnostic(`${open.length} are open`);
    for (const error of errors) assert.match(error, /response: 503/);
    assert.ok(open.length >= 256);
    if (open.length < count) await assertExhausted(name);
    await Promise.all(open.map(rig.assertEchoes));
    closeAll();
    await rig.assertReleased();
    assert.equal((await rig.get(name, "/")).status, 200);
  });
}

async function assertExhausted(service) {
  assert.match(await rig.coterie("sh", 1, "mesh health"), new RegExp(`exhausted[^]*${service}`));
  assert.match(await rig.page("/healthz"), new RegExp(`^ok\n[^]*warning: .*${service}`));
  assert.match(await rig.coterie("logs", 1), new RegExp(`warn .*${service}`, "i"));
}
