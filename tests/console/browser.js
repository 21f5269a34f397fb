// What the programs in this folder share: the cluster that COTERIE_CLUSTER names, and Chromium.
//
// With CONSOLE_FILES=1, scripts and styles come from the checkout instead of the image.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { createRequire } from "node:module";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

// Unlike import, this follows NODE_PATH to the packages below target/.
const require = createRequire(import.meta.url);

export const ROOT = fileURLToPath(new URL("../../", import.meta.url));
export const FILES = `${ROOT}images/node/console`;
/** A name for the loopback address. A page with it is not a secure context. */
export const INSECURE_HOST = "console.test";
/** Another one, for a service of the mesh. */
export const SHOP_HOST = "shop.example.com";
/** Machines without KVM are slow on a busy host. */
const WITHIN_MS = 30_000;

export const VIEWS = {
  overview: "Overview",
  elections: "Elections",
  "raft-log": "Log and snapshots",
  keys: "Keys",
  ledger: "Ledger",
  services: "Services",
  containers: "Containers",
  traces: "Traces",
  latency: "Latency",
  "node-log": "Node log",
  shell: "Shell",
};

export const SIZES = {
  desktop: { width: 1366, height: 768 },
  tablet: { width: 820, height: 1180 },
  phone: { width: 375, height: 740 },
};

/** Runs a command of scripts/cluster, and returns its output. */
export async function coterie(...words) {
  return (await promisify(execFile)("scripts/cluster", words.map(String), { cwd: ROOT })).stdout;
}

/** Waits until `check` gives a true value, and returns that. An exception counts as "not yet". */
export async function until(what, check, withinMs = WITHIN_MS) {
  const deadline = performance.now() + withinMs;
  for (let cause; ; await sleep(100)) {
    try {
      const result = await check();
      if (result) return result;
    } catch (error) {
      cause = error;
    }
    if (performance.now() > deadline) throw new Error(`timed out: ${what}`, { cause });
  }
}

/** The running cluster, as a client other than a browser sees it. */
export async function findCluster() {
  const { url, token } = JSON.parse(await coterie("console", "--json"));
  const headers = { Authorization: `Bearer ${token}` };
  const { nodes } = await (await fetch(new URL("/v1/console", url), { headers })).json();
  const urlOf = (node) => nodes.find(({ id }) => id === node).url;
  const call = async (node, path, options = {}) => {
    const signal = AbortSignal.timeout(WITHIN_MS);
    const response = await fetch(urlOf(node) + path, {
      ...options,
      headers: { ...headers, ...options.headers },
      signal,
    });
    const text = await response.text();
    assert.ok(response.ok, `${path}: ${response.status} ${text}`);
    return text;
  };
  return {
    token,
    nodes: nodes.map(({ id }) => id),
    urlOf,
    call,
    link: (node) => `${urlOf(node)}/#token=${token}`,
    json: async (node, path) => JSON.parse(await call(node, path)),
    put: (node, path, body, headers) => until(path, () => call(node, path, { method: "PUT", body, headers })),
    streams: async (node) => Number(/^coterie_http_streams (\d+)/m.exec(await call(node, "/metrics"))[1]),
  };
}

export function launch() {
  const own = `MAP ${INSECURE_HOST} 127.0.0.1, MAP ${SHOP_HOST} 127.0.0.1`;
  const names = `${own}, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE *.localhost`;
  const args = ["--disable-gpu", "--disable-quic", "--no-proxy-server", `--host-resolver-rules=${names}`];
  return require("playwright-core").chromium.launch({ executablePath: process.env.CHROMIUM, args });
}

/**
 * A browser profile that notes what must not happen in `problems`: errors, dialogs, and requests to other
 * hosts. Chromium logs every failed request as an error; `mayFail` allows those while a test causes them.
 */
export async function newProfile(browser, cluster, options = {}) {
  const context = await browser.newContext({ viewport: SIZES.desktop, reducedMotion: "reduce", ...options });
  context.setDefaultTimeout(WITHIN_MS);
  const profile = { context, problems: [], mayFail: false };
  const origins = cluster.nodes.map(cluster.urlOf);
  context.on("request", (request) => {
    const url = request.url().replace(INSECURE_HOST, "127.0.0.1");
    const isOwn = origins.includes(new URL(url).origin) && !url.includes(cluster.token);
    if (!isOwn) profile.problems.push(`request for ${url.replace(cluster.token, "TOKEN")}`);
  });
  context.on("weberror", (error) => profile.problems.push(error.error().stack));
  context.on("console", (message) => {
    const isExcused = profile.mayFail && /Failed to load resource|blocked by CORS/.test(message.text());
    if (!isExcused) profile.problems.push(`${message.text()} (${message.location().url})`);
  });
  context.on("dialog", (dialog) => {
    if (dialog.type() !== "confirm") profile.problems.push(`dialog: ${dialog.message()}`);
    return dialog.accept();
  });
  if (process.env.CONSOLE_FILES) await serveFromCheckout(context);
  profile.open = async (url) => {
    const page = await context.newPage();
    await page.goto(url);
    return page;
  };
  return profile;
}

/** The page itself stays the node's, with its policy. Chromium would keep a replacement away from loopback. */
function serveFromCheckout(context) {
  return context.route("**/console/*", (route) => {
    return route.fulfill({ path: `${FILES}/${route.request().url().split("/").at(-1)}` });
  });
}

/** Goes to a view by its link, and waits for its data. */
export async function visit(page, view) {
  await page.getByRole("navigation").getByRole("link", { name: VIEWS[view], exact: true }).click();
  await loaded(page, view);
}

export async function loaded(page, view) {
  await page.locator(`.view.${view}:not(:has(.loading))`).waitFor();
}

/** Waits until the text of an element matches, or contains a string. */
export function shows(locator, wanted) {
  return until(`${locator} shows ${wanted}`, async () => {
    const text = (await locator.allInnerTexts()).join("\n").replaceAll("\u00a0", " ");
    assert.ok(typeof wanted === "string" ? text.includes(wanted) : wanted.test(text), text);
    return text;
  });
}

export const button = (page, name) => page.getByRole("button", { name, exact: true });
export const table = (page, name) => page.getByRole("table", { name, exact: true });
export const row = (page, name, hasText) => table(page, name).locator("tbody tr").filter({ hasText });
export const nodeRow = (page, node) =>
  page.locator(".nodes li", { has: page.getByText(`Node ${node}`, { exact: true }) });

/** What axe-core finds against its rules for accessibility. */
export async function violations(page, options = {}) {
  if (!(await page.evaluate("'axe' in window"))) await page.evaluate(require("axe-core").source);
  const all = { preload: false, resultTypes: ["violations"], ...options };
  const found = await page.evaluate(async (all) => (await window.axe.run(all)).violations, all);
  return found.map(({ id, nodes }) => `${id}: ${nodes[0].html} ${nodes[0].failureSummary}`);
}

/** Checks that the page fits its window, and saves a picture if SCREENSHOTS names a folder. */
export async function look(page, name) {
  const excess = await page.evaluate("document.documentElement.scrollWidth - innerWidth");
  const folder = process.env.SCREENSHOTS;
  if (folder) await page.screenshot({ path: `${folder}/${name}.png`, fullPage: true });
  assert.ok(excess <= 0, `${name} is ${excess} pixels too wide`);
}
