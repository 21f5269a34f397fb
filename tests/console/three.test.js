// A user's session with a new cluster of three nodes. The tests build on each other.

import assert from "node:assert/strict";
import { execFileSync, execSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { after, afterEach, test } from "node:test";
import {
  button,
  coterie,
  findCluster,
  INSECURE_HOST,
  launch,
  loaded,
  look,
  newProfile,
  nodeRow,
  row,
  SIZES,
  shows,
  table,
  until,
  VIEWS,
  violations,
  visit,
} from "./browser.js";
import { fill, MARKUP, TRACE } from "./scene.js";

const cluster = await findCluster();
const browser = await launch();
const profile = await newProfile(browser, cluster);
const page = await profile.open(cluster.link(1));
const main = page.getByRole("main");

after(() => browser.close());
afterEach(async () => {
  assert.deepEqual(profile.problems.splice(0), []);
  assert.equal(await page.locator("main :is(img, script)").count(), 0, "text has become markup");
});

const healthy = () => shows(page.locator(".tiles"), "3 of 3");
const field = (name) => page.getByLabel(name, { exact: true });
const focused = () => page.evaluate("document.activeElement.ariaLabel ?? document.activeElement.innerText");

async function tabTo(name) {
  for (let presses = 0; (await focused()) !== name; presses++) {
    assert.ok(presses < 40, `Tab does not reach '${name}'`);
    await page.keyboard.press("Tab");
  }
}

test("the first screen has the nodes, the leader, traffic and the buttons", async () => {
  await healthy();
  assert.equal(page.url(), `${cluster.urlOf(1)}/`, "the token has left the address");
  await until("the page names the leader", async () => {
    const { leader } = await cluster.json(1, "/v1/raft/status");
    return (await page.locator(".vertex.leader text").first().textContent()) === `${leader}`;
  });
  await shows(table(page, "Links"), /active\s+[1-9][\d.]* (Ki)?B\/s/);
  for (const node of cluster.nodes) {
    const { y, height } = await button(page, `Disconnect node ${node}`).boundingBox();
    assert.ok(y + height <= SIZES.desktop.height, `the button of node ${node} needs scrolling`);
  }
});

test("empty views say how to fill them", async () => {
  await visit(page, "containers");
  await shows(main, "coterie run");
  await look(page, "empty-containers");
  await visit(page, "services");
  await shows(main, "coterie apply");
  await visit(page, "keys");
  await shows(main, "The store is empty");
  execSync(await page.locator(".empty code").innerText(), {
    stdio: "ignore",
    env: { ...process.env, no_proxy: "*" },
  });
  await row(page, "Keys", "greeting").waitFor();
});

test("writes appear as they happen, as text", async () => {
  await visit(page, "overview");
  await fill(cluster);
  await shows(table(page, "Log entries"), "<img src=x onerror=");
  await field("Key").fill("from/the ?page#");
  await field("Value").fill(MARKUP);
  await button(page, "Write").click();
  await shows(table(page, "Log entries"), "from/the ?page#");
  assert.equal(await cluster.call(2, "/v1/kv/from/the%20%3Fpage%23"), MARKUP);
});

test("traces are waterfalls", async () => {
  await visit(page, "traces");
  await field("Only errors").check();
  await button(page, "Filter").click();
  await page.locator(`a[href*="${TRACE}"][href*="error=true"]`).click();
  await shows(main, /PUT \/v1\/kv\/KEY.*raft\.propose.*disk\.flush/s);
  const { spans } = await cluster.json(1, `/v1/traces/${TRACE}`);
  assert.equal(await page.locator(".span rect").count(), spans.length);
  await page.locator(".span summary").first().click();
  await shows(page.locator(".span[open] dt"), MARKUP);
  await page.goto(`${cluster.urlOf(1)}/#/traces?operation=${"x".repeat(600)}`);
  await shows(main, "This filter is too long");
});

test("histograms have all requests", async () => {
  await visit(page, "latency");
  await page.getByRole("link", { name: "PUT /v1/kv/KEY" }).click();
  await shows(page.locator("h2"), "PUT /v1/kv/KEY");
  const { operations } = await cluster.json(1, "/v1/tracing/latency");
  const { n } = operations.find(({ operation }) => operation === "PUT /v1/kv/KEY");
  await until(`the bars add up to ${n}`, async () => {
    const titles = await page.locator(".chart .bucket title").allTextContents();
    return titles.reduce((sum, title) => sum + Number(/: (\d+)/.exec(title)[1]), 0) === n;
  });
});

test("keys are searched, read and deleted", async () => {
  await visit(page, "keys");
  await field("Prefix").fill("from/");
  await button(page, "Search").click();
  await until("one key is left", async () => (await row(page, "Keys", "").count()) === 1);
  await page.getByRole("link", { name: "from/the ?page#" }).click();
  await shows(page.locator(".value"), MARKUP);
  await button(page, "Delete this key").click();
  await shows(main, "No keys on this page");
});

test("the log and its snapshots", async () => {
  await visit(page, "raft-log");
  await shows(main, /Snapshot\s+up to entry [1-9]/);
  await shows(table(page, "Replication"), /leader/);
  await until(
    "each node has a bar",
    async () => (await table(page, "Replication").locator(".bar").count()) === 3,
  );
});

test("the ledger is appended to and verified", async () => {
  await visit(page, "ledger");
  await shows(table(page, "Ledger entries"), MARKUP);
  await shows(main, /verified.*Covers\s+2 entries/s);
  await page.getByLabel("New entry").fill("third entry");
  await button(page, "Append").click();
  await shows(table(page, "Ledger entries"), "third entry");
  await shows(main, "1 newer entry");
  await button(page, "Verify again").click();
  await shows(main, /verified.*Covers\s+3 entries/s);
});

test("services, their health and canaries", async () => {
  await visit(page, "services");
  await shows(row(page, "Services", "hello"), /\shealthy\s+2 of 2/);
  await shows(row(page, "Instances", "orders/a"), "unhealthy");
  await shows(page.locator("article"), /hello running\s+5 % to next/);
  await shows(page.locator("article"), `version=${MARKUP}`);
  await page.getByRole("link", { name: "orders" }).click();
  await until("one instance is left", async () => (await row(page, "Instances", "").count()) === 1);
});

test("a container is migrated", async () => {
  await visit(page, "containers");
  await shows(row(page, "Containers", "train"), "lack GPUs");
  await button(page, "Migrate hello/1").click();
  await shows(row(page, "Migrations", "hello/1"), "moved");
  const { node } = (await cluster.json(1, "/v1/containers/hello/status")).replicas[0];
  await shows(page.getByRole("list", { name: `Replicas on node ${node}` }), "hello/1");
});

test("a replica is restarted, and shows why", async () => {
  await button(page, "Restart hello/2").click();
  await shows(row(page, "Replicas", "hello/2"), /healthy.*was restarted on request\s+\d/s);
});

test("a container's page has its use, output, routes and revisions, and changes it", async () => {
  const deploy = (version) =>
    coterie("run", "target/guests/worker.wasm", "--name", "web", "--env", `VERSION=${version}`);
  await deploy(1);
  await deploy(2);
  const rules = [{ name: "pages", backends: [{ service: "web" }] }];
  await cluster.put(1, "/v1/mesh/routes/shop.example.com", JSON.stringify({ rules }));
  const ask = (path) => {
    const url = `http://127.0.0.1:${Number(new URL(cluster.urlOf(1)).port) + 1000}${path}`;
    const parent = `traceparent: 00-${randomBytes(16).toString("hex")}-00f067aa0ba902b7-01`;
    return execFileSync("curl", ["-sf", "--noproxy", "*", "-H", "Host: web", "-H", parent, url]).toString();
  };
  await row(page, "Replicas", "web/2").waitFor();
  await row(page, "Replicas", "web/1").waitFor({ state: "detached" });
  ask("/say/<b>hello");
  await page.getByRole("link", { name: "web", exact: true }).click();
  await shows(row(page, "Replicas", "healthy"), /\d\.\d %\s+[\d.]+ KiB/);
  await shows(page.getByRole("log"), "WARN <b>hello");
  await shows(table(page, "Routes"), /shop.example.com\s+pages/);
  await look(page, "container");
  await page.getByRole("log").getByRole("link", { name: "trace" }).click();
  await shows(main, "container web");
  await visit(page, "traces");
  await field("Service").fill("web");
  await button(page, "Filter").click();
  await shows(table(page, "Traces"), /GET \/say\/<b>hello\s+200/);
  await until("no other service is listed", async () => (await row(page, "Traces", "/v1/").count()) === 0);

  await visit(page, "containers");
  await page.getByRole("link", { name: "web", exact: true }).click();
  // A replica may be gone when the page asks about it.
  profile.mayFail = true;
  await button(page, "Roll back to revision 1").click();
  await shows(row(page, "Revisions", "current"), /^\s*3/);
  await until("the first version answers", () => ask("/") === "1");
  await page.getByRole("spinbutton", { name: "Replicas" }).fill("2");
  await button(page, "Scale").click();
  await shows(main, "2 of 2");
  await button(page, "Restart web").click();
  await shows(row(page, "Revisions", "current"), /^\s*4/);
  await cluster.call(1, "/v1/mesh/routes/shop.example.com", { method: "DELETE" });
  await visit(page, "overview");
  profile.mayFail = false;
});

test("the overview warns of a container that keeps restarting", async () => {
  await visit(page, "overview");
  await cluster.put(1, "/v1/containers/broken", '{"image":"web","arguments":["fail"]}');
  await shows(page.locator(".notice"), "The container broken keeps restarting.");
  await page.getByRole("link", { name: "broken" }).click();
  await shows(page.getByRole("log"), "DATABASE is not set");
  for (const name of ["broken", "web"]) await coterie("rm", name);
});

test("the key search finds one key among many at the first try", async () => {
  const body = Array.from({ length: 20_000 }, (_, n) => `SET many:${n} x\r\n`).join("");
  const port = String(new URL(cluster.urlOf(1)).port - 1000);
  execFileSync("redis-cli", ["-p", port, "--pipe"], { input: `${body}SET needle x\r\n` });
  await visit(page, "keys");
  await field("Prefix").fill("needl");
  await button(page, "Search").click();
  await row(page, "Keys", "needle").waitFor();
});

test("the log of a chosen node is filtered", async () => {
  await visit(page, "node-log");
  await field("Read from").selectOption("2");
  await shows(main, /Log of node 2.*raft: /s);
  await field("Filter").fill("UNHEALTHY");
  assert.doesNotMatch(await shows(page.getByRole("log"), "instance a is unhealthy"), /raft: /);
  await field("Filter").fill("");
  await field("Read from").selectOption("");
});

test("the shell, by keyboard alone", async () => {
  await tabTo("Shell");
  await page.keyboard.press("Enter");
  await loaded(page, "shell");
  const enter = async (line, answer) => {
    await page.keyboard.type(`${line}\n`);
    await shows(page.locator(".terminal pre").last(), answer);
  };
  await enter("kv set bold <b>yes</b>", "OK");
  await enter("kv get bold", "<b>yes</b>");
  await enter("raft nodes", "voter");
  profile.mayFail = true;
  await enter("nonsense", "nonsense");
  profile.mayFail = false;
  await page.keyboard.press("ArrowUp");
  await page.keyboard.press("ArrowUp");
  assert.equal(await field("Command").inputValue(), "raft nodes");
});

test("updates keep focus, typed text, selection and scroll position", async () => {
  await visit(page, "overview");
  const entries = table(page, "Log entries");
  const write = async (key) => {
    const { version } = JSON.parse(await cluster.put(1, `/v1/kv/${key}`, "1"));
    await until("the page knows the write", async () => {
      const [, commit] = /commit ([\d,]+)/.exec(await nodeRow(page, 1).innerText());
      return Number(commit.replaceAll(",", "")) >= version;
    });
  };
  await field("Key").fill("half typed");
  await page.evaluate("scrollTo(0, 60)");
  await write("first");
  await shows(entries, "first");
  const state = await page.evaluate("[scrollY, document.activeElement.value]");
  assert.deepEqual(state, [60, "half typed"]);
  await entries.locator(".data").last().selectText();
  const selected = await page.evaluate("String(getSelection())");
  await write("second");
  assert.ok(selected && selected === (await page.evaluate("String(getSelection())")));
  await page.evaluate("getSelection().empty()");
  await shows(entries, "second");
});

test("updates can be paused", async () => {
  await button(page, "Pause updates").click();
  const other = await profile.open(cluster.urlOf(1));
  await cluster.put(1, "/v1/kv/meanwhile", "1");
  await shows(table(other, "Log entries"), "meanwhile");
  await other.close();
  assert.doesNotMatch(await main.innerText(), /meanwhile/);
  await button(page, "Resume updates").click();
  await shows(table(page, "Log entries"), "meanwhile");
});

test("disconnecting the leader by keyboard causes an election", async () => {
  await healthy();
  const { leader, term } = await until("a leader", async () => {
    const status = await cluster.json(1, "/v1/raft/status");
    return status.leader && status;
  });
  await tabTo(`Disconnect node ${leader}`);
  await page.keyboard.press("Enter");
  await shows(nodeRow(page, leader), "disconnected");
  await shows(page.getByRole("banner"), new RegExp(`Node [^${leader}] leads`));
  const status = await cluster.json((leader % 3) + 1, "/v1/raft/status");
  assert.ok(status.term > term && status.leader !== leader);
  await look(page, "disconnected");
  assert.equal(await focused(), `Reconnect node ${leader}`);
  await page.keyboard.press("Space");
  await healthy();
  await visit(page, "elections");
  await shows(table(page, "Elections"), new RegExp(`${status.term}\\s+node \\d\\s+\\w+\\s+\\d\\d:\\d\\d`));
  await until("both terms are drawn", async () => (await page.locator(".timeline .term").count()) >= 2);
});

test("every view fits a phone", async () => {
  await page.setViewportSize(SIZES.phone);
  for (const view of Object.keys(VIEWS)) {
    await visit(page, view);
    await look(page, `${view}-phone-light`);
  }
  await page.setViewportSize(SIZES.desktop);
});

test("the first screen is accessible, and moves only if the user likes motion", async () => {
  await visit(page, "overview");
  assert.deepEqual(await violations(page), []);
  await page.locator(".edge.active").first().waitFor({ state: "attached" });
  const animations = () => page.evaluate("document.getAnimations().length");
  assert.equal(await animations(), 0);
  await page.emulateMedia({ reducedMotion: "no-preference" });
  await until("an animation runs", animations);
  await page.emulateMedia({ reducedMotion: "reduce" });
});

/** Checks that all these tabs are live, over one stream to each of these nodes. */
async function share(tabs, nodes, key) {
  await cluster.put(1, `/v1/kv/${key}`, "1");
  for (const tab of tabs) await shows(table(tab, "Log entries"), key);
  for (const node of nodes)
    await until(`one stream to ${node}`, async () => (await cluster.streams(node)) === 1);
}

test("eight tabs share one stream per node, also when its owner closes", async () => {
  await page.goto("about:blank");
  const tabs = [];
  for (let count = 0; count < 8; count++) {
    const view = count % 2 ? "raft-log" : "overview";
    tabs.push(await profile.open(`${cluster.urlOf(1)}/#/${view}`));
    await loaded(tabs.at(-1), view);
  }
  await share(tabs, cluster.nodes, "eight-tabs");
  await tabs.shift().close();
  await share(tabs, cluster.nodes, "seven-tabs");
  await button(tabs[0], "Lock").waitFor();
  for (const tab of tabs) await tab.close();
  await until("the streams end", async () => (await cluster.streams(1)) === 0);
});

test("tabs also share without a secure context, and take over from one that is frozen", async () => {
  // The other nodes do not know this host name, and refuse the page.
  profile.mayFail = true;
  const link = cluster.link(1).replace("127.0.0.1", INSECURE_HOST);
  const owner = await profile.open(link);
  await loaded(owner, "overview");
  const other = await profile.open(link);
  assert.equal(await other.evaluate("isSecureContext"), false);
  await share([owner, other], [1], "insecure");
  await shows(other.locator(".nodes"), "this browser cannot reach it");
  const debug = await profile.context.newCDPSession(owner);
  await debug.send("Debugger.enable");
  await debug.send("Debugger.pause");
  await until("the other tab reads by itself", async () => (await cluster.streams(1)) === 2);
  await debug.send("Debugger.disable");
  await share([owner, other], [1], "thawed");
  for (const tab of [owner, other]) await tab.close();
});

test("without the right token the page only reads", async () => {
  const guest = await newProfile(browser, cluster);
  const tab = await guest.open(`${cluster.urlOf(2)}/#token=0123456789abcdef`);
  await shows(tab.getByRole("alert"), "not the token");
  assert.doesNotMatch(tab.url(), /token/);
  await button(tab, "Close").click();
  await button(tab, "Disconnect node 3").click();
  await shows(tab.locator(".token"), "Changes need a token");
  assert.equal((await cluster.json(3, "/v1/links")).is_disconnected, false);
  await tab.keyboard.insertText(cluster.link(1));
  await tab.keyboard.press("Enter");
  await button(tab, "Lock").waitFor();
  await tab.goto(`${cluster.urlOf(2)}/#token=an-old-link`);
  await shows(tab.getByRole("alert"), "not the token");
  await tab.reload();
  await button(tab, "Lock").waitFor();
  await guest.context.close();
  assert.deepEqual(guest.problems, []);
});

test("the page fails over when its node hangs, and returns", async () => {
  await page.goto(cluster.urlOf(1));
  await healthy();
  await coterie("pause", 1);
  await shows(main, /Node 1 does not answer, so this page now reads from node [23]/);
  await coterie("resume", 1);
  await healthy();
  await shows(field("Read from"), "automatic (node 1)");
});

test("the page fails over when its node is killed, and can still write", async () => {
  await coterie("kill", 1);
  await shows(nodeRow(page, 1), "unreachable");
  await shows(page.getByRole("banner"), /Node [23] leads/);
  await field("Key").fill("after-the-failover");
  await button(page, "Write").click();
  await shows(table(page, "Log entries"), "after-the-failover");
  await look(page, "failover");
  await visit(page, "containers");
  await shows(table(page, "Containers"), "hello");
  await page.getByRole("link", { name: "Open the console of node" }).click();
  await until("another node serves the page", () => !page.url().startsWith(cluster.urlOf(1)));
  await shows(page.locator(".tiles"), "2 of 3");
  await button(page, "Lock").waitFor();
});
