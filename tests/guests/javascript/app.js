// Uses both drafts of wasi:keyvalue, and wasi:config, through generated bindings. A route answers with JSON.

import * as config from "wasi:config/store@0.2.0-rc.1";
import * as atomics1 from "wasi:keyvalue/atomics@0.2.0-draft";
import * as atomics2 from "wasi:keyvalue/atomics@0.2.0-draft2";
import * as batch1 from "wasi:keyvalue/batch@0.2.0-draft";
import * as batch2 from "wasi:keyvalue/batch@0.2.0-draft2";
import * as store1 from "wasi:keyvalue/store@0.2.0-draft";
import * as store2 from "wasi:keyvalue/store@0.2.0-draft2";

const bytes = (text) => new TextEncoder().encode(text);
const text = (bytes) => new TextDecoder().decode(bytes);

function outcome(call) {
  try {
    return call();
  } catch (error) {
    return error.payload ?? `${error}`;
  }
}

function basics(store, atomics, batch) {
  const bucket = store.open("app");
  bucket.set("../a b\0é", bytes("odd"));
  batch.setMany(bucket, [["x", bytes("1")], ["y", bytes("")]]);
  const seen = [bucket.get("../a b\0é"), bucket.get("none"), bucket.exists("y"), bucket.exists("none")];
  seen.push(atomics.increment(bucket, "x", 41n), batch.getMany(bucket, ["x", "none"]));
  seen.push(outcome(() => atomics.increment(bucket, "../a b\0é", 1n)).tag);
  batch.deleteMany(bucket, ["x", "none"]);
  bucket.delete("y");
  return [...seen, bucket.listKeys(undefined).keys];
}

// The number of keys in all pages, and the number of pages.
function list(store) {
  const bucket = store.open("many*");
  const keys = new Set();
  for (let pages = 1, cursor; ; pages++) {
    const page = bucket.listKeys(cursor);
    page.keys.forEach((key) => keys.add(key));
    cursor = page.cursor;
    if (cursor === undefined) return [keys.size, pages];
  }
}

// Adds 1 to a counter by compare-and-swap.
function add() {
  let cas = atomics2.Cas.new(store2.open("app"), "swapped");
  for (;;) {
    const next = Number(text(cas.current() ?? bytes("0"))) + 1;
    const failure = outcome(() => atomics2.swap(cas, bytes(`${next}`)));
    if (!failure) return next;
    if (failure.tag !== "cas-failed") return failure;
    cas = failure.val;
  }
}

function conflict() {
  const bucket = store2.open("app");
  const cas = atomics2.Cas.new(bucket, "contested");
  bucket.set("contested", bytes("other"));
  const failure = outcome(() => atomics2.swap(cas, bytes("lost")));
  const current = failure.val.current();
  atomics2.swap(failure.val, bytes("won"));
  return [failure.tag, current, bucket.get("contested")];
}

function large(length) {
  const bucket = store2.open("app");
  bucket.set("large", new Uint8Array(Number(length)).fill(120));
  return bucket.get("large").length;
}

const routes = {
  draft: () => basics(store1, atomics1, batch1),
  draft2: () => basics(store2, atomics2, batch2),
  list: () => [list(store1), list(store2)],
  add,
  conflict,
  large,
  foreign: () => store2.open("default").set("foreign", bytes("1")),
  config: () => [config.get("token"), config.get("none"), config.getAll()],
};

function plain(_, value) {
  return ArrayBuffer.isView(value) ? text(value) : typeof value === "bigint" ? Number(value) : value;
}

addEventListener("fetch", (event) => {
  const [, route, argument] = new URL(event.request.url).pathname.split("/");
  event.respondWith(new Response(JSON.stringify(outcome(() => routes[route](argument)), plain)));
});
