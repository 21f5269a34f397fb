// Three nodes that need TLS and a user.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { after, test } from "node:test";
import { coterie, launch, newProfile, ROOT, shows, VIEWS, visit } from "./browser.js";

const proxy = spawn(`${ROOT}scripts/cluster`, ["console", "--json"], {
  stdio: ["ignore", "pipe", "inherit"],
});
const { url, token } = JSON.parse(await once(proxy.stdout, "data"));
const urlOf = (node) => `http://node-${node}.localhost:${new URL(url).port}`;
const browser = await launch();
const folder = mkdtempSync(`${tmpdir()}/coterie-`);

after(async () => {
  proxy.kill();
  rmSync(folder, { recursive: true });
  await browser.close();
});

test("every view works through the proxy, which outlasts the page's node", async () => {
  const profile = await newProfile(browser, { nodes: [1, 2, 3], urlOf, token });
  const page = await profile.open(url);
  const main = page.getByRole("main");
  await shows(main, "3 of 3");
  for (const view of Object.keys(VIEWS).reverse()) await visit(page, view);
  assert.deepEqual(profile.problems, []);
  await coterie("kill", 1);
  await shows(main, "2 of 3");
  await coterie("start", 1);
  await shows(main, "3 of 3");
  await page.close();
});

test("the proxy itself grants nothing, and a user sees only its keys", async () => {
  await coterie("sh", 2, "kv set bank:a 1");
  await coterie("sh", 2, "kv set shop:a 1");
  await coterie("user", "add", "shop", "--keys", "shop:*", "--allow", "members-read", "--output", folder);
  const page = await (await browser.newContext()).newPage();
  const main = page.getByRole("main");
  await page.goto(urlOf(2));
  await shows(main, "This cluster needs a token");
  await page.goto(`${urlOf(2)}/#token=${readFileSync(`${folder}/token`, "utf8").trim()}`);
  await shows(main, "3 of 3");
  await visit(page, "keys");
  await shows(main, "shop:a");
  assert.doesNotMatch(await main.innerText(), /bank:a/);
});
