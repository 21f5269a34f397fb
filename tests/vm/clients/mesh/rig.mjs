// What the tests in this folder share: the node of the cluster that COTERIE_CLUSTER names, and its clients.

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import http from "node:http";
import http2 from "node:http2";
import { createRequire } from "node:module";
import net from "node:net";
import { tmpdir } from "node:os";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { coterie as command, findCluster, until } from "../../../console/browser.js";

export { sleep, until };
// Unlike import, this follows NODE_PATH to the packages below target/.
export const WebSocket = createRequire(import.meta.url)("ws");

const cluster = await findCluster();
const httpPort = Number(new URL(cluster.urlOf(1)).port);
export const HOST = "127.0.0.1";
export const REDIS_PORT = httpPort - 1000;
export const MESH_PORT = httpPort + 1000;
export const MESH = `http://${HOST}:${MESH_PORT}`;

export const page = (path) => cluster.call(1, path);
export const report = (path) => cluster.json(1, path);
export const times = (count, action) =>
  Promise.all(Array.from({ length: count }, (_, index) => action(index)));
export const ignore = () => {};

let lastCommand = Promise.resolve();

/** Runs a command of scripts/cluster after the earlier ones: only one at a time may change a cluster. */
export function coterie(...words) {
  lastCommand = lastCommand.catch(ignore).then(() => command(...words));
  return lastCommand;
}

export function configure(path, body) {
  return cluster.call(1, `/v1/mesh/${path}`, { method: "PUT", body: JSON.stringify(body) });
}

export async function metric(name) {
  const lines = (await page("/metrics")).split("\n");
  return Number(lines.find((line) => line.startsWith(`${name} `)).slice(name.length));
}

/** Waits until the assertions in `check` hold. */
export function eventually(what, check, withinMs) {
  const holds = async () => (await check()) ?? true;
  return until(what, holds, withinMs);
}

/** Runs a program that must succeed, and returns its output. */
export async function run(program, words, options) {
  return (await promisify(execFile)(program, words.map(String), options)).stdout;
}

/** Starts a program, which ends with the test `t`. */
export function start(t, program, words, options) {
  const child = spawn(program, words.map(String), { stdio: ["pipe", "pipe", "inherit"], ...options });
  const exit = once(child, "exit");
  t.after(() => child.kill("SIGINT") && exit);
  return child;
}

export function temporaryFolder() {
  const folder = mkdtempSync(`${tmpdir()}/coterie-`);
  process.on("exit", () => rmSync(folder, { recursive: true }));
  return folder;
}

export function temporaryFile(name, content) {
  const path = `${temporaryFolder()}/${name}`;
  writeFileSync(path, content);
  return path;
}

let lastPort = REDIS_PORT + 48;

/** One of the 50 ports that the runner keeps free for this cluster's backends. */
export const sparePort = () => ++lastPort;

/** Makes the server on this port the only instance of a service, once it listens. */
export async function register(name, port, policy = {}) {
  await until(`${name} listens`, () => once(net.connect(port, HOST).end().resume(), "close"));
  await coterie("allow", port);
  await configure(`services/${name}`, policy);
  await configure(`services/${name}/instances/a`, { address: `host:${port}` });
}

/** Starts the server of rpc.py as a service. */
export async function serveGrpc(t, name, policy) {
  const port = sparePort();
  const server = start(t, "python3", ["rpc.py", "serve", port]);
  await register(name, port, { protocol: "grpc", ...policy });
  return server;
}

/** Runs a client of rpc.py, and returns how many calls have ended with each status. */
export async function callGrpc(service, method, { calls = 1, argument = calls, deadlineS = 30 }) {
  return JSON.parse(await run("python3", ["rpc.py", method, MESH_PORT, service, calls, argument, deadlineS]));
}

/** Sends a request of HTTP/1.1 through the mesh, on a new connection. */
export function request(host, path, headers = {}) {
  const options = { path, headers: { host, connection: "keep-alive", ...headers } };
  return http.get(MESH, { ...options, agent: false, maxHeaderSize: 65_536 });
}

/** The same, and waits for the whole response. */
export async function get(host, path, headers) {
  const [response] = await once(request(host, path, headers), "response");
  return { status: response.statusCode, headers: response.headers, body: await text(response) };
}

/** Opens a connection of HTTP/2 to the mesh. Its streams report its errors. */
export function connect(t) {
  const session = http2.connect(MESH).on("error", ignore);
  t.after(() => session.destroy());
  return session;
}

export function webSocket(host, path = "/") {
  return new WebSocket(`ws://${HOST}:${MESH_PORT}${path}`, { headers: { host } }).on("error", ignore);
}

export async function assertEchoes(socket) {
  assert.equal(socket.readyState, WebSocket.OPEN);
  socket.send("hello");
  assert.equal(String((await once(socket, "message"))[0]), "hello");
}

/** Waits until the proxy holds nothing. */
export function assertReleased(withinMs) {
  const check = async () => {
    const status = await report("/v1/mesh");
    for (const name of ["in_progress", "client_connections", "instance_connections", "buffer_bytes"]) {
      assert.equal(status[name], 0, `${name} is ${status[name]}`);
    }
  };
  return eventually("the proxy releases everything", check, withinMs);
}
