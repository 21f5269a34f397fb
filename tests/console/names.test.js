// A browser opens a service of the mesh by its names.

import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { test } from "node:test";
import { coterie, launch, SHOP_HOST } from "./browser.js";

test("the link that apply prints opens, and so does a full host name", async (t) => {
  const server = createServer((request, response) => response.end(request.headers.host));
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { port } = server.address();
  const [browser, folder] = [await launch(), await mkdtemp(`${tmpdir()}/coterie-`)];
  t.after(() => Promise.all([server.close(), browser.close(), rm(folder, { recursive: true })]));
  const apply = async (text) => {
    await writeFile(`${folder}/mesh.toml`, text);
    return coterie("apply", `${folder}/mesh.toml`);
  };
  await coterie("allow", port);
  const printed = await apply(`instances.web.a.address = "host:${port}"`);
  const [link] = /http:\/\/web\.localhost:\d+/.exec(printed) ?? assert.fail(`no link in: ${printed}`);
  await apply(`routes."${SHOP_HOST}".rules = [{ backends = [{ service = "web" }] }]`);
  const page = await browser.newPage();
  for (const url of [link, link.replace("web.localhost", SHOP_HOST)]) {
    await page.goto(url);
    assert.equal(await page.innerText("body"), new URL(url).host);
  }
});
