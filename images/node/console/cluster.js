// The cluster as a whole: its members, its leader, and the node that the page reads from.

import { parameter } from "./route.js";
import { session, urlOf } from "./session.js";
import { streamOf, watch } from "./store.js";

/** A follower that the leader has not heard for so long counts as gone. */
const SILENT_MS = 2000;

/** @type {number[]} */
let knownMembers = [];
/** @type {Map<string, import("./store.js").Answer<any>>} */
const lastRead = new Map();

/** @param {number} node */
export const isOnline = (node) => streamOf(node).state === "online";

/** @param {number} node */
export const isOffline = (node) => ![undefined, "online"].includes(streamOf(node).state);

/**
 * A report of a node, unless it is out of date because the node does not answer.
 * @template {keyof Reports} P
 * @param {number} node
 * @param {P} route
 */
export function current(node, route) {
  const { body } = watch(node, route);
  return isOffline(node) ? undefined : body;
}

/** @param {number} node */
export const statusOf = (node) => current(node, "/v1/raft/status");

/** The page's own node while that is healthy, or else the best other one. */
export function automatic() {
  const { home, info } = session;
  const health = statusOf(home)?.health;
  if (!isOffline(home) && (health ?? "healthy") === "healthy") return home;
  const answering = [home, ...(info?.nodes ?? []).map(({ id }) => id)].filter(statusOf);
  return answering.find((node) => statusOf(node)?.health === "healthy") ?? answering[0] ?? home;
}

/** The node that the user has chosen to read from, or 0. */
export const chosen = () => Number.parseInt(parameter("node"), 10) || 0;

export const source = () => chosen() || automatic();

/**
 * A report of the source. During a failover, the previous one stays on the page.
 * @template {keyof Reports} P
 * @param {P} route
 * @param {import("./route.js").Query} [query]
 * @returns {import("./store.js").Answer<Reports[P]>}
 */
export function read(route, query) {
  const answer = watch(source(), route, query);
  const key = route + JSON.stringify(query);
  if (answer.at || answer.error) lastRead.set(key, answer);
  return lastRead.get(key) ?? answer;
}

// Before the page is drawn for another address.
addEventListener("hashchange", () => lastRead.clear());

/** A command that writes a key to this cluster, whatever its name is. */
export function writeCommand() {
  if (session.info?.http === "token") return `coterie sh ${source()} 'kv set greeting hello'`;
  return `curl -X PUT -d hello ${urlOf(source())}/v1/kv/greeting`;
}

/** The numbers of all members. */
export function members() {
  const listed = watch(automatic(), "/v1/raft/nodes").body?.filter((it) => it.membership !== "retired");
  if (listed?.length) knownMembers = listed.map(({ id }) => id).sort((a, b) => a - b);
  return knownMembers.length > 0 ? knownMembers : (session.info?.nodes ?? []).map(({ id }) => id);
}

/** The leader's number, or 0. A node that is cut off may still name one, but then it is not healthy. */
export function leader() {
  const status = statusOf(automatic());
  return (status?.health !== "isolated" && status?.leader) || 0;
}

/**
 * Everything about a node that fits one word and a note.
 * @param {number} id
 */
export function describeNode(id) {
  const [status, links] = [statusOf(id), current(id, "/v1/links")];
  const node = { id, status, links, isLeader: false, state: "connecting", note: "" };
  if (links?.is_disconnected) return { ...node, state: "disconnected", note: "drops its cluster traffic" };
  const isLeader = id === leader();
  if (status) return { ...node, isLeader, state: status.health, note: status.health_reason ?? "" };
  if (!isOffline(id)) return node;
  const { refusal } = streamOf(id);
  const silentMs = leader() ? statusOf(leader())?.peers.find((it) => it.id === id)?.silent_ms : undefined;
  const heardMs = watch(automatic(), "/v1/raft/nodes").body?.find((it) => it.id === id)?.heard_ms_ago;
  if (isOnline(automatic()) && (silentMs ?? heardMs ?? SILENT_MS) < SILENT_MS) {
    return { ...node, isLeader, state: "running", note: refusal ?? "this browser cannot reach it" };
  }
  return { ...node, state: "unreachable", note: refusal ?? "does not answer" };
}

/** @typedef {ReturnType<typeof describeNode>} Member */
