// One stream of server-sent events. It is read with fetch, because EventSource cannot send a token.

import { Failure, headersFor } from "./session.js";

/** @typedef {"online" | "offline" | "locked"} State */
/** @typedef {{path: string, status: number, body: any}} Update */

/** A node pings every 2 s. One that hangs keeps its connections open, so only its silence tells. */
const SILENCE_MS = 5000;
const RETRY_MS = [200, 500, 1000, 2000];

/**
 * Follows reports of a node, and reconnects until the returned function is called.
 * @param {{url: string, paths: string[], token: string}} source
 * @param {(update: Update) => void} onReport
 * @param {(state: State, details: {uptimeMs?: number, refusal?: string}) => void} onState
 */
export function follow({ url, paths, token }, onReport, onState) {
  const query = paths.map((path) => `watch=${encodeURIComponent(path)}`).join("&");
  let attempt = new AbortController();
  let isStopped = false;
  let failures = 0;
  let timer = 0;

  function expectMore() {
    clearTimeout(timer);
    timer = setTimeout(() => attempt.abort(), SILENCE_MS);
  }

  async function read() {
    const options = { headers: headersFor(token), signal: attempt.signal };
    const response = await fetch(`${url}/v1/events?${query}`, { ...options, cache: "no-store" });
    if (!response.ok || !response.body) throw new Failure(response.status, await response.text());
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
    const parse = parser((name, data) => {
      failures = 0;
      if (name === "report") onReport(data);
      onState("online", name === "ping" ? { uptimeMs: data.uptime_ms } : {});
    });
    for (let part = await reader.read(); !part.done && !isStopped; part = await reader.read()) {
      expectMore();
      parse(part.value);
    }
  }

  async function connect() {
    attempt = new AbortController();
    expectMore();
    const refusal = await read().catch((error) => (error instanceof Failure ? error : undefined));
    attempt.abort();
    clearTimeout(timer);
    if (isStopped) return;
    onState(refusal?.status === 401 ? "locked" : "offline", { refusal: refusal?.message });
    timer = setTimeout(connect, RETRY_MS[Math.min(failures++, RETRY_MS.length - 1)]);
  }

  connect();
  return () => {
    isStopped = true;
    clearTimeout(timer);
    attempt.abort();
  };
}

/**
 * Returns a function that takes the stream in arbitrary pieces.
 * @param {(name: string, data: any) => void} onEvent
 */
export function parser(onEvent) {
  let [rest, name, data] = ["", "", ""];
  return (/** @type {string} */ piece) => {
    const lines = (rest + piece).split(/\r?\n/);
    rest = lines.pop() ?? "";
    for (const line of lines) {
      if (line.startsWith("event:")) name = line.slice("event:".length).trim();
      else if (line.startsWith("data:")) data += line.slice("data:".length);
      else if (line === "") {
        if (data) onEvent(name, JSON.parse(data));
        [name, data] = ["", ""];
      }
    }
  };
}
