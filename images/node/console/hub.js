// The streams of the tab that reads for all: one for each node, with what any tab wants from it.

import { session } from "./session.js";
import { follow } from "./stream.js";

/** @typedef {{node: number, url: string, path: string}} Want */
/**
 * A report, or with an empty path, the state of the stream and the time at which the node has started.
 * @typedef {{node: number, path: string, status: number, body: any, at: number}} News
 */

/** The most that a node accepts for one stream. */
const PATHS_MAX = 16;

/** @type {(it: {node: number, path: string}) => string} */
export const keyOf = ({ node, path }) => `${node} ${path}`;

export class Hub {
  /** @type {Map<string, () => void>} */
  #streams = new Map();
  /** @type {Map<string, News>} */
  #latest = new Map();
  #publish;

  /** @param {(news: News) => void} publish */
  constructor(publish) {
    this.#publish = publish;
  }

  /** @param {Want[]} wants all that should be followed from now on */
  serve(wants) {
    const plans = new Map(plan(wants).map((source) => [JSON.stringify(source), source]));
    for (const [key, stop] of this.#streams) {
      if (plans.has(key)) continue;
      stop();
      this.#streams.delete(key);
    }
    for (const [key, source] of plans) {
      if (!this.#streams.has(key)) this.#streams.set(key, this.#open(source));
    }
    const keys = keysOf(wants);
    for (const key of this.#latest.keys()) if (!keys.has(key)) this.#latest.delete(key);
  }

  /**
   * A node only sends changes, so a tab that wants something new gets it from here.
   * @param {Want[]} wants
   */
  repeat(wants) {
    for (const key of keysOf(wants)) {
      const news = this.#latest.get(key);
      if (news) this.#publish(news);
    }
  }

  /** @param {ReturnType<typeof plan>[0]} source */
  #open(source) {
    const { node } = source;
    return follow(
      source,
      (update) => this.#tell({ ...update, node, at: Date.now() }),
      (state, { uptimeMs, refusal }) => {
        const old = this.#latest.get(keyOf({ node, path: "" }))?.body;
        const known = state === "online" ? old?.startedAt : undefined;
        const measured = uptimeMs === undefined ? known : Date.now() - uptimeMs;
        // Pings arrive with varying delays, which must not make the times on the page jitter.
        const startedAt = Math.abs(measured - known) < 1000 ? known : measured;
        if (state === old?.state && startedAt === old.startedAt && refusal === old.refusal) return;
        this.#tell({ node, path: "", status: 200, body: { state, startedAt, refusal }, at: Date.now() });
      },
    );
  }

  /** @param {News} news */
  #tell(news) {
    this.#latest.set(keyOf(news), news);
    this.#publish(news);
  }
}

/**
 * The keys of these reports, and of the states of their nodes.
 * @param {Want[]} wants
 */
export const keysOf = (wants) => new Set(wants.flatMap((it) => [keyOf(it), keyOf({ ...it, path: "" })]));

/**
 * The streams that cover these wishes.
 * @param {Want[]} wants
 */
export function plan(wants) {
  const sources = [];
  for (const [node, url] of new Map(wants.map(({ node, url }) => [node, url]))) {
    const paths = [...new Set(wants.filter((it) => it.node === node).map((it) => it.path))].sort();
    while (paths.length > 0)
      sources.push({ node, url, paths: paths.splice(0, PATHS_MAX), token: session.token });
  }
  return sources;
}
