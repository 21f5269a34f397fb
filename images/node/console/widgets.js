// The parts that views are made of.

import { h } from "./dom.js";
import { DASH, percent } from "./format.js";

/** @import {Child} from "./dom.js" */

const TONES = {
  good: "healthy ready active won verified promoted moved succeeded committed primary backup replicate current",
  bad: "unreachable unhealthy failed error stuck rejected panic rolled_back node_lost timed_out silent",
  warn: "disconnected isolated catching_up degraded incomplete backing_off lost warn draining open pending",
  busy: "leader running starting joining updating migrating snapshot probe",
};

/**
 * The class that colours a state.
 * @param {string} state
 */
export const toneOf = (state) => Object.entries(TONES).find(([, all]) => all.split(" ").includes(state))?.[0];

/** @param {string} state */
export const badge = (state) => h("span.badge", { class: toneOf(state) }, state.replaceAll("_", " "));

/** @param {Child} text of users, which may be long or run from right to left */
export const data = (text) => h("bdi.data", {}, text);

/** @param {string | null} digest */
export const shortDigest = (digest) => digest && h("span.data", { title: digest }, digest.slice(0, 12));

/** @type {(title: Child, ...content: Child[]) => Child} */
export const card = (title, ...content) => h("section.card", {}, h("h2", {}, title), content);

/** @type {(...content: Child[]) => Child} */
export const note = (...content) => h("p.note", {}, content);

/** @type {(text: string, command?: string) => Child} */
export const empty = (text, command) =>
  h("div.empty", {}, h("p", {}, text), command && h("code", {}, command));

/**
 * Draws an answer, or says why there is none.
 * @template T
 * @param {import("./store.js").Answer<T>} answer
 * @param {(body: T) => Child} draw
 * @returns {Child}
 */
export function when({ body, error }, draw) {
  if (body !== undefined) return draw(body);
  return h("p.empty", { class: !error && "loading" }, error ?? "Loading…");
}

/** @type {(label: string, value: Child, detail?: Child) => Child} */
export const tile = (label, value, detail) =>
  h("div.tile", {}, h("dt", {}, label), h("dd", {}, value), h("dd.note", {}, detail));

/** @param {Record<string, Child>} pairs those without a value are left out */
export function facts(pairs) {
  const given = Object.entries(pairs).filter(([, value]) => value || value === 0);
  const rows = given.map(([key, value]) => h("div", { key }, h("dt", {}, key), h("dd", {}, value)));
  return h("dl.facts", {}, rows);
}

/** @type {(part: number, all: number, label: string) => Child} */
export const meter = (part, all, label) =>
  h("div.meter", { role: "img", "aria-label": label }, h("i", { style: { width: percent(part, all) } }));

/**
 * A box that scrolls, also by keyboard.
 * @type {(label: string, ...content: Child[]) => Child}
 */
export const scroller = (label, ...content) =>
  h("div.scroller", { tabindex: 0, role: "group", "aria-label": label }, content);

/**
 * A table. The heading of a column of numbers begins with "#".
 * @template T
 * @param {{label: string, rows: T[], key: (row: T) => unknown, none?: Child, isFeed?: boolean}} options
 * @param {Record<string, (row: T) => Child>} columns
 * @returns {Child}
 */
export function table({ label, rows, key, none, isFeed }, columns) {
  if (rows.length === 0) return none;
  const all = Object.entries(columns);
  const style = (/** @type {string} */ name) => ({ class: name.startsWith("#") && "number" });
  const head = all.map(([name]) => h("th", { scope: "col", ...style(name) }, name.replace("#", "")));
  const cells = (/** @type {T} */ row) => all.map(([name, cell]) => h("td", style(name), cell(row) ?? DASH));
  const body = rows.map((row) => h("tr", { key: key(row) }, cells(row)));
  const parts = [h("thead", {}, h("tr", {}, head)), h("tbody", { "data-feed": isFeed }, body)];
  return scroller(label, h("table", { "aria-label": label }, parts));
}

/** @type {(label: string, attributes: Record<string, unknown>) => Child} */
export function field(label, attributes) {
  const plain = { autocomplete: "off", autocapitalize: "off", spellcheck: "false" };
  return h("label", {}, h("span", {}, label), h("input", { ...plain, ...attributes }));
}

/** @type {(submit: (values: Record<string, string>, form: HTMLFormElement) => void, ...content: Child[]) => Child} */
export function form(submit, ...content) {
  const onsubmit = (/** @type {SubmitEvent & {target: HTMLFormElement}} */ event) => {
    event.preventDefault();
    const values = [...new FormData(event.target)].map(([name, value]) => [name, String(value)]);
    submit(Object.fromEntries(values), event.target);
  };
  return h("form", { onsubmit }, content);
}

/**
 * A box of lines that follows its end, unless the user has scrolled up. CSS does that.
 * @type {(label: string, lines: Child) => Child}
 */
export const terminal = (label, lines) =>
  h(
    "div.terminal",
    { tabindex: 0, role: "log", "aria-label": label },
    h("div", { "data-feed": true }, lines),
  );

/** @param {Gathered} report one that all nodes contribute to */
export function gaps({ missing_nodes, truncated }) {
  return [
    missing_nodes.length > 0 && note(`No answer from node ${missing_nodes.join(", ")}.`),
    truncated && note("There is more than fits a response."),
  ];
}
