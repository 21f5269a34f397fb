// What the page knows. Views ask for reports while they are drawn, and exactly those are kept up to date.

import { keyOf, keysOf } from "./hub.js";
import { queryString } from "./route.js";
import { Failure, request, urlOf } from "./session.js";
import { share } from "./tabs.js";

/** @import {News, Want} from "./hub.js" */
/** @import {Query} from "./route.js" */
/**
 * Empty while it is on its way. `before` is the previous body, for rates.
 * @template T
 * @typedef {{body?: T, before?: T, error?: string, status?: number, at?: number}} Answer
 */

/** Updates of many nodes are drawn together. */
const DRAW_DELAY_MS = 100;
/** What is fetched, not watched, is fetched at most this often. */
const REFETCH_MS = 1500;
const PATH_MAX = 512;

/** @type {Map<string, Answer<any>>} */
const watched = new Map();
/** @type {Map<string, {answer: Answer<any>, version: unknown, isResting: boolean}>} */
const loaded = new Map();
/** @type {Map<string, News>} */
const postponed = new Map();
/** @type {Want[]} */
let wants = [];
let used = new Set();
let draw = () => {};
let timer = 0;
let paused = false;

const subscribe = share((news) => {
  const key = keyOf(news);
  if (!used.has(key)) return;
  if (paused) postponed.set(key, news);
  else accept(news);
});

/** @param {News} news */
function accept({ node, path, status, body, at }) {
  const key = keyOf({ node, path });
  const old = watched.get(key);
  if (old?.at === at && path) return;
  watched.set(key, status === 200 ? { body, before: old?.body, at } : { error: String(body), status, at });
  timer ||= setTimeout(redraw, DRAW_DELAY_MS);
}

/** @param {() => void} drawPage */
export function start(drawPage) {
  draw = drawPage;
  redraw();
}

/** Draws the page now, and forgets what it no longer shows. */
export function redraw() {
  clearTimeout(timer);
  [timer, wants, used] = [0, [], new Set()];
  draw();
  for (const key of keysOf(wants)) used.add(key);
  for (const cache of [watched, loaded, postponed]) {
    for (const key of cache.keys()) if (!used.has(key)) cache.delete(key);
  }
  subscribe([...new Map(wants.map((want) => [keyOf(want), want])).values()]);
}

export const isPaused = () => paused;

/** @param {boolean} isOn whether updates are held back */
export function pause(isOn) {
  paused = isOn;
  if (!paused) {
    postponed.forEach(accept);
    postponed.clear();
  }
  redraw();
}

/**
 * A report that the node sends whenever it changes.
 * @template {keyof Reports} P
 * @param {number} node
 * @param {P} route
 * @param {Query} query
 * @returns {Answer<Reports[P]>}
 */
export function watch(node, route, query = {}) {
  const [url, path] = [urlOf(node), route + queryString(query)];
  if (!url) return { error: `Node ${node} has no address for browsers.` };
  // The node would refuse the whole stream, which other tabs share.
  if (path.length > PATH_MAX) return { error: "This filter is too long." };
  wants.push({ node, url, path });
  return watched.get(keyOf({ node, path })) ?? {};
}

/**
 * The stream of a node whose reports are watched.
 * @param {number} node
 * @returns {{state?: import("./stream.js").State, startedAt?: number, refusal?: string}}
 */
export function streamOf(node) {
  return urlOf(node) ? (watched.get(keyOf({ node, path: "" }))?.body ?? {}) : { state: "offline" };
}

/**
 * A response that is fetched again when `version` changes: for what is large, or does not change.
 * @param {number} node
 * @param {string} path
 * @param {unknown} version
 * @param {(text: string) => any} parse
 * @returns {Answer<any>}
 */
export function load(node, path, version = 0, parse = JSON.parse) {
  const key = `loaded ${keyOf({ node, path })}`;
  const entry = loaded.get(key) ?? { answer: {}, version: Number.NaN, isResting: false };
  loaded.set(key, entry);
  used.add(key);
  const { status } = entry.answer;
  const isDue = entry.version !== version || status === 0 || status === 503;
  if (isDue && !entry.isResting && !document.hidden) {
    Object.assign(entry, { version, isResting: true });
    answerOf(request(node, path).then(parse)).then((answer) => {
      entry.answer = answer;
      timer ||= setTimeout(redraw);
      setTimeout(() => Object.assign(entry, { isResting: false }), REFETCH_MS);
    });
  }
  return entry.answer;
}

/** @type {(body: Promise<any>) => Promise<Answer<any>>} */
const answerOf = (body) =>
  body.then(
    (body) => ({ body }),
    (error) => ({ error: error.message, status: error instanceof Failure ? error.status : undefined }),
  );
