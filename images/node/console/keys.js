// The keys of the store, and their values.

import { act, action, isRunning } from "./actions.js";
import { source, statusOf, writeCommand } from "./cluster.js";
import { h } from "./dom.js";
import { bytes, count } from "./format.js";
import { go, linkWith, parameter, queryString } from "./route.js";
import { request } from "./session.js";
import { load } from "./store.js";
import { card, data, empty, field, form, note, table, when } from "./widgets.js";

/** @typedef {{keys: {key: string, version: number, bytes: number}[], cursor: string | null}} Page */

const SHOWN_CHARACTERS = 16_384;
const PAGE_KEYS_MIN = 20;

/** @param {string} key */
const pathOf = (key) => `/v1/kv/${encodeURIComponent(key)}`;

/** Browsers resolve these as parts of a path, however they are encoded. */
const DOTS = [".", ".."];
const DOTS_PROBLEM = "A browser cannot address this key. Use the shell.";

export function keys() {
  const [prefix, cursor, key] = ["prefix", "cursor", "key"].map(parameter);
  const commit = statusOf(source())?.commit_index;
  const page = search(prefix, cursor, commit);
  const version = page.body?.keys.find((it) => it.key === key)?.version;
  const searchForm = form(
    ({ prefix }) => go({ prefix, cursor: "" }),
    field("Prefix", { name: "prefix", value: prefix, maxlength: 1024 }),
    h("button", {}, "Search"),
  );
  return h("div.columns", {}, [
    card("Keys", searchForm, when(page, list)),
    h("div.stack", {}, [key && value(key, version ?? commit), card("Write", writeForm())]),
  ]);
}

/**
 * A node looks at a limited number of keys for each request. So this goes on until it has enough keys for a
 * page, or has seen all.
 * @param {string} prefix
 * @param {string} first the cursor at which to begin
 * @param {unknown} commit
 * @returns {import("./store.js").Answer<Page>}
 */
function search(prefix, first, commit) {
  /** @type {Page} */
  const page = { keys: [], cursor: first };
  do {
    const path = `/v1/kv${queryString({ prefix, cursor: page.cursor ?? "" })}`;
    // Searching a large store again after each write would keep the node busy.
    /** @type {import("./store.js").Answer<Page>} */
    const part = load(source(), path, page.cursor === first ? commit : 0);
    if (!part.body) return part;
    page.keys.push(...part.body.keys);
    page.cursor = part.body.cursor;
  } while (page.cursor && page.keys.length < PAGE_KEYS_MIN);
  return { body: page };
}

/** @param {Page} page */
function list({ keys, cursor }) {
  const rows = keys.toSorted((a, b) => (a.key < b.key ? -1 : 1));
  const isSearch = cursor || parameter("cursor") || parameter("prefix");

  const none = isSearch
    ? empty("No keys on this page.")
    : empty("The store is empty. Write a key:", writeCommand());
  return [
    table(
      { label: "Keys", rows, key: (it) => it.key, none },
      {
        Key: ({ key }) => h("a", { href: linkWith({ key }), onclick: () => scrollTo(0, 0) }, data(key)),
        "#Version": (it) => count(it.version),
        "#Size": (it) => bytes(it.bytes),
      },
    ),
    note(
      parameter("cursor") && h("a", { href: linkWith({ cursor: "" }) }, "First page"),
      " ",
      cursor && h("a", { href: linkWith({ cursor }) }, "Next page"),
    ),
  ];
}

/** @type {(key: string, version: unknown) => import("./dom.js").Child} */
function value(key, version) {
  const answer = DOTS.includes(key) ? { error: DOTS_PROBLEM } : load(source(), pathOf(key), version, String);
  const remove = async () => {
    if (!confirm(`Delete the key ${key}?`)) return "";
    await request(source(), pathOf(key), { method: "DELETE" });
    go({ key: "" });
    return "The key is deleted.";
  };
  return card(
    ["Value of ", data(key)],
    when(answer, (text) => [
      h("pre.value", { tabindex: 0 }, text.slice(0, SHOWN_CHARACTERS)),
      text.length > SHOWN_CHARACTERS && note(`These are its first ${count(SHOWN_CHARACTERS)} characters.`),
      action("Delete", "Delete this key", remove),
    ]),
  );
}

export function writeForm() {
  const write = (/** @type {Record<string, string>} */ { key, value }) =>
    act("write", async () => {
      if (DOTS.includes(key)) throw new Error(DOTS_PROBLEM);
      const answer = await request(source(), pathOf(key), { method: "PUT", body: value });
      return `Written as version ${JSON.parse(answer).version}.`;
    });
  return form(
    write,
    field("Key", { name: "key", required: true, placeholder: "greeting" }),
    field("Value", { name: "value", placeholder: "hello" }),
    h("button.primary", { "aria-disabled": isRunning("write") }, "Write"),
  );
}
