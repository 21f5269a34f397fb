// What can be tested without a browser.

import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { test } from "node:test";
import { bytes, micros, nanos, percent, period } from "../../images/node/console/format.js";
import { plan } from "../../images/node/console/hub.js";
import { parser } from "../../images/node/console/stream.js";
import { FILES, ROOT } from "./browser.js";

const files = readdirSync(FILES).map((name) => [name, readFileSync(`${FILES}/${name}`, "utf8")]);

test("all files together have at most 150 KiB", () => {
  const total = files.reduce((sum, [, text]) => sum + Buffer.byteLength(text), 0);
  assert.ok(total <= 150 * 1024, `${total} bytes`);
});

test("no file turns text into markup or code, or names another host", () => {
  const banned = /(inner|outer|Adjacent|set)HTML|document\.write|DOMParser|ContextualFragment|srcdoc|eval\(/;
  for (const [name, text] of files) {
    assert.doesNotMatch(text, banned, name);
    assert.doesNotMatch(text.replaceAll("http://www.w3.org/2000/svg", ""), /https?:\/\//, name);
  }
});

test("every route that the page uses is in the OpenAPI file", () => {
  const described = readFileSync(`${ROOT}docs/openapi.yaml`, "utf8").match(/(?<=^ {2}"?)\/[^:"]*/gm);
  const used = files.flatMap(([, text]) => text.match(/\/v1(\/([a-z]+|\$\{[^}]*\}))+/g) ?? []);
  assert.ok(used.length > 20);
  const patterns = described.map((path) => new RegExp(`^${path.replace(/\{\w+\}/g, "[^/]+")}$`));
  for (const path of used)
    assert.ok(
      patterns.some((pattern) => pattern.test(path.replace(/\$\{[^}]*\}/g, "x"))),
      path,
    );
});

test("events are the same however the stream is cut", () => {
  const stream = ': comment\n\nevent: report\ndata: {"a":"data: é"}\n\nevent:ping\r\ndata:{}\r\n\r\n';
  for (let size = 1; size <= stream.length; size++) {
    const events = [];
    const parse = parser((...event) => events.push(event));
    for (let at = 0; at < stream.length; at += size) parse(stream.slice(at, at + size));
    assert.deepEqual(events, [
      ["report", { a: "data: é" }],
      ["ping", {}],
    ]);
  }
});

test("a node gets one stream for up to 16 different reports", () => {
  const wants = (length) => Array.from({ length }, (_, n) => ({ node: 1, url: "u", path: `/${n}` }));
  const sizes = (wants) => plan(wants).map(({ paths }) => paths.length);
  assert.deepEqual(sizes([...wants(16), ...wants(16)]), [16]);
  assert.deepEqual(sizes(wants(17)), [16, 1]);
  assert.deepEqual(sizes([...wants(40), { node: 2, url: "v", path: "/0" }]), [16, 16, 8, 1]);
  assert.deepEqual(plan(wants(3)), plan(wants(3).reverse()), "the order of tabs reopens no stream");
});

test("numbers have three digits and a unit", () => {
  const texts = [bytes(0), bytes(1536), bytes(null), nanos(999), nanos(1_234_567), micros(90e6), micros(0)];
  assert.equal(texts.join("|").replaceAll("\u00a0", " "), "0 B|1.5 KiB|–|999 ns|1.23 ms|1.5 min|0");
  const periods = [999, 59_999, 200_000, 90_000_000].map(period);
  assert.equal(periods.join("|").replaceAll("\u00a0", " "), "999 ms|59 s|3 min 20 s|1 d 1 h");
  assert.deepEqual([percent(1, 4), percent(1, 0), percent(9, 2)], ["25.00%", "0%", "100.00%"]);
});
