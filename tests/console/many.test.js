// A cluster of 32 nodes.

import assert from "node:assert/strict";
import { test } from "node:test";
import {
  button,
  findCluster,
  launch,
  look,
  newProfile,
  nodeRow,
  SIZES,
  shows,
  until,
  VIEWS,
  visit,
} from "./browser.js";

test("all nodes are shown, and views that need one node leave the others alone", async (context) => {
  const cluster = await findCluster();
  const browser = await launch();
  context.after(() => browser.close());
  const profile = await newProfile(browser, cluster);
  const page = await profile.open(cluster.link(1));
  await shows(page.locator(".tiles"), "32 of 32");
  assert.equal(await page.locator(".vertex").count(), 32);
  await button(page, "Disconnect node 32").click();
  await shows(nodeRow(page, 32), "disconnected");
  for (const [name, size] of Object.entries(SIZES).reverse()) {
    await page.setViewportSize(size);
    await look(page, `32-overview-${name}`);
  }
  await button(page, "Reconnect node 32").click();
  await shows(page.locator(".tiles"), "32 of 32");
  for (const view of Object.keys(VIEWS)) {
    await visit(page, view);
    await look(page, `32-${view}`);
  }
  await until("node 32 has no stream", async () => (await cluster.streams(32)) === 0);
  assert.deepEqual(profile.problems, []);
});
