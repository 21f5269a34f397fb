// Opens as many streams and WebSockets as STREAMS says, and leaves them in every way.

import assert from "node:assert/strict";
import { once } from "node:events";
import http2 from "node:http2";
import net from "node:net";
import { test } from "node:test";
import { besideAnotherService, serve } from "./app.mjs";
import * as rig from "./rig.mjs";

const STREAMS = Number(process.env.STREAMS ?? 100_000);
const VISITORS = 128;
/** Few are abandoned, because each takes a timeout. The length shares no factor with the number of kinds. */
const WAYS = [...Array(5).fill(["close", "reset"]).flat(), "abandon"];
/** Abandoned sockets stay open for longer than the node may wait for them. */
const ABANDONED_MS = 90_000;
/** Tables keep the size of their busiest moment. A leak of one byte per stream is more than this. */
const HEAP_SLACK_BYTES = 96 * 1024;

// Each of these opens a stream, and returns the ways to leave it.

async function openEvents(service, url) {
  const [{ statusCode, socket }] = await once(rig.request(service, url).on("error", rig.ignore), "response");
  assert.equal(statusCode, 200);
  return { ...waysOf(socket), close: () => socket.destroy() };
}

async function openWebSocket(service, url) {
  const client = rig.webSocket(service, url);
  const [[{ socket }]] = await Promise.all([once(client, "upgrade"), once(client, "open")]);
  return { ...waysOf(socket), close: () => client.close() };
}

async function openStream(session, service, url) {
  const stream = session.request({ ":authority": service, ":path": url }).on("error", rig.ignore);
  assert.equal((await once(stream, "response"))[0][":status"], 200);
  const reset = () => stream.close(http2.constants.NGHTTP2_CANCEL);
  return { close: () => stream.resume().close(), reset, abandon: rig.ignore };
}

async function openSession(service, url) {
  const socket = net.connect(rig.MESH_PORT, rig.HOST);
  const session = http2.connect(rig.MESH, { createConnection: () => socket }).on("error", rig.ignore);
  await openStream(session, service, url);
  return { ...waysOf(socket), close: () => session.destroy() };
}

function waysOf(socket) {
  const abandon = () => {
    // The library must not answer the node's close with its own.
    socket.unref().removeAllListeners("end").removeAllListeners("data").allowHalfOpen = true;
    setTimeout(() => socket.destroy(), ABANDONED_MS).unref();
  };
  return { reset: () => socket.resetAndDestroy(), abandon };
}

async function churn(t, count, [first, second]) {
  const session = rig.connect(t);
  const kinds = [first, second].flatMap((app) => [
    [app, openEvents],
    [app, openStream.bind(null, session)],
    [app, openSession],
    [first, openWebSocket],
  ]);
  let next = 0;
  await rig.times(VISITORS, async () => {
    for (let index = next++; index < count; index = next++) {
      const [[app, open], way] = [kinds[index % kinds.length], WAYS[index % WAYS.length]];
      const url = `/events?way=${way}&index=${index}`;
      const closed = once(app, `close ${url}`, { signal: AbortSignal.timeout(30_000) });
      await Promise.all([closed, open(app.name, url).then((ways) => ways[way]())]).catch((error) => {
        next = count;
        assert.fail(`${open.name} of ${app.name}${url}: ${error.cause ?? error}`);
      });
    }
  });
  session.destroy();
}

test(`memory and slots return after ${STREAMS} streams`, async (t) => {
  const apps = [await serve(t, "first"), await serve(t, "second", { protocol: "http2" })];
  // A timeout for all streams would hide those whose close is lost.
  const rules = [{ matches: [{ query: { way: "abandon" } }], idle_timeout_ms: 3000 }, {}];
  for (const { name } of apps) await rig.configure(`routes/${name}`, { rules });
  const round = async (count) => {
    await besideAnotherService(t, () => churn(t, count, apps));
    await rig.assertReleased(ABANDONED_MS - 15_000);
    await rig.eventually(
      "the slots are free",
      async () => {
        // The client that asks has one or two connections of its own.
        assert.ok((await rig.metric("coterie_connections")) <= 2);
        assert.equal(await rig.metric("coterie_connections_outgoing"), 0);
      },
      10_000,
    );
    const heap = await rig.metric("coterie_heap_bytes");
    t.diagnostic(`${heap} bytes of heap are in use after ${count} streams`);
    return heap;
  };
  // The first round allocates what is only allocated once.
  const before = await round(Math.min(STREAMS, 5000));
  const growth = (await round(STREAMS)) - before;
  assert.ok(growth <= HEAP_SLACK_BYTES, `the heap has grown by ${growth} bytes`);
});
