// Usage: measure.js LOADS
//
// The browser's part of scripts/bench console. It prints one line of JSON about so many loads of the page.
// Then, for each line of its input, it opens the views that the line names, and answers when they are live.

import assert from "node:assert/strict";
import { createInterface } from "node:readline";
import { findCluster, launch, loaded, newProfile, until } from "./browser.js";

const cluster = await findCluster();
const browser = await launch();

/** Milliseconds from the navigation, with an empty cache. */
async function timeLoad() {
  const context = await browser.newContext();
  const page = await context.newPage();
  await page.addInitScript(() => {
    new MutationObserver(() => {
      if (document.querySelector(".vertex.leader")) window.leaderShownAt ??= performance.now();
    }).observe(document, { subtree: true, childList: true, attributes: true });
  });
  await page.goto(cluster.link(1));
  const live = await until("the leader is shown", () => page.evaluate("window.leaderShownAt"));
  const entries = await page.evaluate("performance.getEntries().map((entry) => entry.toJSON())");
  await context.close();
  const files = entries.filter((it) => it.entryType === "navigation" || it.name.includes("/console/"));
  const sizes = new Map(files.map(({ name, decodedBodySize }) => [name, decodedBodySize]));
  const paint = entries.find(({ name }) => name === "first-contentful-paint").startTime;
  return { paint, live, bytes: [...sizes.values()].reduce((sum, size) => sum + size) };
}

const loads = [];
for (let count = 0; count < Number(process.argv[2]); count++) loads.push(await timeLoad());
console.log(JSON.stringify({ browser: browser.version(), loads }));

const profile = await newProfile(browser, cluster);
for await (const line of createInterface({ input: process.stdin })) {
  for (const page of profile.context.pages()) await page.close();
  for (const view of line.split(" ")) {
    await loaded(await profile.open(`${cluster.urlOf(1)}/#/${view}`), view);
  }
  assert.deepEqual(profile.problems, []);
  console.log("{}");
}
await browser.close();
