// A browser opens at most six connections to a node, so its tabs share the streams. Each visible tab
// announces what it wants; the one that has been visible longest reads for all. This needs only a
// BroadcastChannel, which unlike Web Locks also exists without a secure context.

import { Hub } from "./hub.js";

/** @import {News, Want} from "./hub.js" */

const ANNOUNCE_MS = 1500;
/** A tab that crashes or freezes does not say goodbye. */
const EXPIRE_MS = 5000;
/** The time for older tabs to answer a new one. */
const LISTEN_MS = 100;

/**
 * Joins the other tabs. Returns the function by which this one says what it wants.
 * @param {(news: News) => void} onNews
 */
export function share(onNews) {
  const channel = new BroadcastChannel("coterie-streams-1");
  const hub = new Hub((news) => {
    channel.postMessage({ news });
    onNews(news);
  });
  /** @type {Map<string, {wants: Want[], heardAt: number}>} */
  const others = new Map();
  /** @type {Want[]} */
  let wants = [];
  /** Sorts by age. It is empty while this tab takes no part. */
  let id = "";
  let isListening = false;

  function decide() {
    for (const [other, { heardAt }] of others)
      if (performance.now() - heardAt > EXPIRE_MS) others.delete(other);
    const isOwner = id && !isListening && [...others.keys()].every((other) => other > id);
    hub.serve(isOwner ? [wants, ...[...others.values()].map((it) => it.wants)].flat() : []);
  }

  function join() {
    id = `${Date.now()} ${Math.random()}`;
    isListening = true;
    setTimeout(() => {
      isListening = false;
      decide();
    }, LISTEN_MS);
  }

  function leave() {
    if (id) channel.postMessage({ id, wants: [] });
    id = "";
    decide();
  }

  function announce() {
    if (document.hidden || wants.length === 0) return leave();
    if (!id) join();
    channel.postMessage({ id, wants });
    decide();
  }

  channel.onmessage = ({ data }) => {
    if (data.news) return onNews(data.news);
    const before = others.get(data.id);
    if (data.wants.length === 0) others.delete(data.id);
    else others.set(data.id, { wants: data.wants, heardAt: performance.now() });
    if (id && !before && others.has(data.id)) channel.postMessage({ id, wants });
    decide();
    if (!isSame(before?.wants, data.wants)) hub.repeat(data.wants);
  };
  setInterval(announce, ANNOUNCE_MS);
  document.addEventListener("visibilitychange", announce);
  addEventListener("pagehide", leave);

  return (/** @type {Want[]} */ next) => {
    if (isSame(wants, next)) return;
    wants = next;
    announce();
    hub.repeat(wants);
  };
}

/** @type {(a: unknown, b: unknown) => boolean} */
const isSame = (a, b) => JSON.stringify(a) === JSON.stringify(b);
