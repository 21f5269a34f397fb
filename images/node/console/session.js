// The token, the addresses of the nodes, and requests to them.

const STORED = "coterie-token";
const TIMEOUT_MS = 10_000;

export const session = {
  /** The node that has served the page, once it has answered. */
  home: 0,
  /** @type {Reports["/v1/console"] | undefined} */
  info: undefined,
  token: stored(),
  /** Whether the cluster lets nobody read without the token, and the page lacks it. */
  isLocked: false,
};

/** A request that a node has refused, or with status 0, has not answered. */
export class Failure extends Error {
  /**
   * @param {number} status
   * @param {string} message
   */
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

/** The token that all tabs of this origin share. */
export function stored() {
  try {
    return localStorage.getItem(STORED) ?? "";
  } catch {
    return "";
  }
}

/** @param {string} token empty to forget it */
export function keep(token) {
  session.token = token;
  try {
    if (token) localStorage.setItem(STORED, token);
    else localStorage.removeItem(STORED);
  } catch {
    // The browser blocks storage: the token lasts as long as the page.
  }
}

/** @param {number} node */
export function urlOf(node) {
  // The page may have come through a tunnel, which the configured address would bypass.
  if (node === session.home) return location.origin;
  return session.info?.nodes.find(({ id }) => id === node)?.url;
}

/** @param {string} token */
export const headersFor = (token) => new Headers(token ? { Authorization: `Bearer ${token}` } : {});

/**
 * Sends a request, and returns the content of a successful response.
 * @param {number} node
 * @param {string} path
 * @param {{method?: string, body?: string, token?: string, timeoutMs?: number}} options
 * @throws {Failure}
 */
export async function request(node, path, options = {}) {
  const { method = "GET", body, timeoutMs = TIMEOUT_MS } = options;
  const url = urlOf(node);
  if (!url) throw new Failure(0, `Node ${node} has no address for browsers.`);
  const headers = headersFor(options.token ?? session.token);
  const signal = AbortSignal.timeout(timeoutMs);
  try {
    const response = await fetch(url + path, { method, body, headers, signal, cache: "no-store" });
    const text = await response.text();
    if (response.ok) return text;
    throw new Failure(response.status, text.trim() || `status ${response.status}`);
  } catch (error) {
    if (error instanceof Failure) throw error;
    const doubt = method === "GET" ? "" : " The request may have been executed.";
    throw new Failure(0, `${node ? `Node ${node}` : "The node"} has not answered.${doubt}`);
  }
}

/**
 * Asks a node about the cluster. Gives nothing if the node demands another token.
 * @param {number} node
 * @param {string} token
 * @returns {Promise<Reports["/v1/console"] | undefined>}
 */
export async function describe(node, token) {
  try {
    return JSON.parse(await request(node, "/v1/console", { token }));
  } catch (error) {
    // An open cluster answers 403 without the token if it does not know the page's host name.
    if (error instanceof Failure && [401, 403].includes(error.status)) return undefined;
    throw error;
  }
}

/**
 * Finds out what the page may do with its token, and which nodes there are.
 * @param {number} node
 */
export async function refresh(node) {
  const { token } = session;
  const info = await describe(node, token);
  if (token !== session.token) return;
  session.isLocked = !info;
  session.info = info ?? session.info;
  session.home ||= info?.node ?? 0;
}
