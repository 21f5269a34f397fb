// Every view in three sizes, light and dark. With SCREENSHOTS=FOLDER, it saves pictures of them.

import assert from "node:assert/strict";
import { after, test } from "node:test";
import {
  button,
  findCluster,
  launch,
  loaded,
  look,
  newProfile,
  nodeRow,
  SIZES,
  shows,
  VIEWS,
  violations,
} from "./browser.js";
import { fill, TRACE } from "./scene.js";

const cluster = await findCluster();
await fill(cluster);
const browser = await launch();
const profile = await newProfile(browser, cluster);
const page = await profile.open(cluster.link(1));

after(() => browser.close());

async function inspect(name) {
  for (const colorScheme of ["dark", "light"]) {
    await page.emulateMedia({ colorScheme });
    for (const [size, viewport] of Object.entries(SIZES).reverse()) {
      await page.setViewportSize(viewport);
      await look(page, `${name}-${size}-${colorScheme}`);
    }
    const rules = colorScheme === "dark" ? { runOnly: ["color-contrast"] } : {};
    assert.deepEqual(await violations(page, rules), [], colorScheme);
  }
  assert.deepEqual(profile.problems.splice(0), []);
}

test("a disconnected node", async () => {
  await button(page, "Disconnect node 1").click();
  await shows(nodeRow(page, 1), "disconnected");
  await inspect("disconnected");
  await button(page, "Reconnect node 1").click();
  await shows(page.locator(".tiles"), "3 of 3");
});

test("a waterfall", async () => {
  await page.goto(`${cluster.urlOf(1)}/#/traces?trace=${TRACE}`);
  await page.locator(".span summary").nth(1).click();
  await inspect("waterfall");
});

for (const view of Object.keys(VIEWS)) {
  test(view, async () => {
    await page.goto(`${cluster.urlOf(1)}/#/${view}${view === "keys" ? "?key=greeting" : ""}`);
    await loaded(page, view);
    await inspect(view);
  });
}
