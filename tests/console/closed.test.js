// A single node that lets nobody read without the token.

import assert from "node:assert/strict";
import { after, afterEach, test } from "node:test";
import {
  button,
  coterie,
  findCluster,
  launch,
  look,
  newProfile,
  shows,
  until,
  VIEWS,
  visit,
} from "./browser.js";

const cluster = await findCluster();
const browser = await launch();
const profile = await newProfile(browser, cluster);
profile.mayFail = true;
const page = await profile.open(cluster.urlOf(1));
const main = page.getByRole("main");

after(() => browser.close());
afterEach(() => assert.deepEqual(profile.problems.splice(0), []));

async function enter(token) {
  await page.getByLabel("Token or link").fill(token);
  await button(page, "Use token").click();
}

test("the page asks for the token, and refuses wrong ones", async () => {
  await shows(main, "This cluster needs a token");
  for (const token of ["wrong", "é\u{1f511}", "a".repeat(20_000)]) {
    await page.reload();
    await enter(token);
    await shows(page.getByRole("alert"), "not the token");
  }
  assert.equal(await page.locator(".view").count(), 0);
  await look(page, "locked");
});

test("with the token, every view works with one node", async () => {
  await enter(cluster.token);
  await shows(main, /1 of 1.*This node is alone/s);
  await look(page, "one-node");
  profile.mayFail = false;
  for (const view of Object.keys(VIEWS).reverse()) await visit(page, view);
});

test("locking one tab locks the others", async () => {
  profile.mayFail = true;
  const other = await profile.open(cluster.urlOf(1));
  await button(other, "Lock").click();
  await shows(main, "This cluster needs a token");
  await other.goto(cluster.link(1));
  await shows(main, "1 of 1");
  await other.close();
});

test("the page says why a node with too many streams sends no updates", async () => {
  await page.goto("about:blank");
  await until("the page's stream ends", async () => (await cluster.streams(1)) === 0);
  const done = new AbortController();
  const options = { headers: { Authorization: `Bearer ${cluster.token}` }, signal: done.signal };
  const open = () => fetch(`${cluster.urlOf(1)}/v1/events?watch=/v1/links`, options);
  const streams = await Promise.all(Array.from({ length: 32 }, open));
  await page.goto(cluster.urlOf(1));
  await shows(main, /sends no updates.*32 streams/);
  assert.ok(streams.every(({ ok }) => ok));
  done.abort();
  await shows(main, "1 of 1");
});

test("the page outlasts the whole cluster", async () => {
  await coterie("kill", 1);
  await shows(main, "No node answers");
  await look(page, "all-down");
  await coterie("start", 1);
  await shows(main, "1 of 1");
});
