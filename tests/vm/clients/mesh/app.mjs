// The application behind the mesh, on the servers of Node.js and ws.

import assert from "node:assert/strict";
import { EventEmitter } from "node:events";
import http from "node:http";
import http2 from "node:http2";
import { buffer } from "node:stream/consumers";
import { get, HOST, ignore, register, sleep, sparePort, WebSocket } from "./rig.mjs";

export const PROTOCOLS = ["http", "http2"];
/** Its period is a prime, so that a misplaced piece shows. */
export const FILE = Buffer.from(Array.from({ length: 200_000 }, (_, index) => index % 251));
/** Far more than a client of HTTP/2 buffers while it does not read. */
export const DOWNLOAD = Buffer.concat([FILE, FILE, FILE]);
export const COOKIES = [..."abcde"].map((name) => `${name}=`.padEnd(4000, name));

const echo = ({ url, headers }, response) => response.end(JSON.stringify({ url, headers }));

const PAGES = {
  "/events": (_, response) => response.writeHead(200, { "content-type": "text/event-stream" }).flushHeaders(),
  "/silence": ignore,
  "/download": (_, response) => response.end(DOWNLOAD),
  "/upload": (request, response) =>
    buffer(request).then((body) => response.writeHead(body.equals(FILE) ? 200 : 400).end(), ignore),
  "/cookies": (_, response) => response.writeHead(200, { "set-cookie": COOKIES }).end(),
};

/**
 * Starts it as a service, until the end of the test `t`. For each request and WebSocket, the result emits
 * "open URL" and "close URL".
 */
export async function serve(t, name, policy = {}) {
  const app = Object.assign(new EventEmitter().setMaxListeners(0), { name, port: sparePort() });
  const track = ({ url }, stream) => {
    stream.on("error", ignore).on("close", () => app.emit(`close ${url}`));
    app.emit(`open ${url}`);
  };
  // The server's own limits must not be the ones that a test meets.
  const limits = { maxHeaderSize: 65_536, maxSessionMemory: 100 };
  const server = (policy.protocol === "http2" ? http2 : http).createServer(limits, (request, response) => {
    track(request, response);
    (PAGES[request.url.split("?")[0]] ?? echo)(request, response);
  });
  new WebSocket.Server({ server }).on("connection", (socket, request) => {
    track(request, socket);
    socket.on("message", (message) => socket.send(message));
  });
  server.on("connection", (socket) => socket.unref()).listen(app.port, HOST);
  t.after(() => void server.close());
  await register(name, app.port, policy);
  return app;
}

/** Runs `action`. Meanwhile and afterwards, no request to another service may fail. */
export async function besideAnotherService(t, action) {
  await serve(t, "other");
  const replies = [];
  const ask = async () => replies.push(await get("other", "/").catch(String));
  let isDone = false;
  const asking = (async () => {
    while (!isDone) await Promise.all([ask(), sleep(100)]);
    await ask();
  })();
  try {
    await action();
  } finally {
    isDone = true;
    await asking;
  }
  const failed = replies.filter((reply) => reply.status !== 200);
  const summary = `${failed.length} of ${replies.length} requests to another service have failed`;
  assert.equal(failed.length, 0, `${summary}: ${JSON.stringify(failed[0])}`);
  t.diagnostic(summary);
}
