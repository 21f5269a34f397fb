// Changes to the cluster: the token that they need, and the messages about their results.

import { automatic } from "./cluster.js";
import { h } from "./dom.js";
import { describe, Failure, keep, refresh, session } from "./session.js";
import { pause, redraw } from "./store.js";
import { field, form } from "./widgets.js";

const MESSAGE_MS = 5000;
const WRONG = "This is not the token of this cluster.";

const running = new Set();
let message = { text: "", isError: false };
let timer = 0;
let question = { isOpen: false, problem: "" };

/** @type {(text: string, isError?: boolean) => void} */
function say(text, isError = false) {
  message = { text, isError };
  clearTimeout(timer);
  if (text && !isError) timer = setTimeout(() => say(""), MESSAGE_MS);
  redraw();
}

export function toast() {
  const { text, isError } = message;
  const close = h("button", { type: "button", onclick: () => say("") }, "Dismiss");
  return text && h("div.toast", { class: isError && "bad" }, h("span", {}, text), isError && close);
}

/** @param {string} name */
export const isRunning = (name) => running.has(name);

/**
 * Makes a change, unless the one with this name is still under way. Returns whether it has succeeded.
 * @param {string} name
 * @param {() => Promise<string>} change gives the message for its success
 */
export async function act(name, change) {
  if (!session.info?.may_write) askForToken();
  if (!session.info?.may_write || running.has(name)) return false;
  running.add(name);
  pause(false);
  try {
    say(await change());
    return true;
  } catch (error) {
    if (error instanceof Failure && error.status === 401) askForToken(WRONG);
    else say(/** @type {Error} */ (error).message, true);
    return false;
  } finally {
    running.delete(name);
    redraw();
  }
}

/**
 * A button for a change. While that runs it is only marked as disabled, so that it keeps the focus.
 * @param {string} label
 * @param {string} name the label together with its object
 * @param {() => Promise<string>} change
 */
export function action(label, name, change) {
  const attributes = { "aria-label": name, "aria-disabled": running.has(name) };
  return h("button", { type: "button", onclick: () => act(name, change), ...attributes }, label);
}

export function askForToken(problem = "") {
  question = { isOpen: true, problem };
  redraw();
  document.querySelector("input")?.focus();
}

/**
 * Keeps a token if the cluster accepts it, so that an old link does not replace a good one.
 * @param {string} text the token, or the whole link
 */
export async function offerToken(text) {
  const token = text.replace(/^.*token=/, "").trim();
  const node = session.home && automatic();
  try {
    const isValid = /^[!-~]{1,256}$/.test(token) && (await describe(node, token))?.may_write;
    if (isValid) keep(token);
    await refresh(node);
    if (!isValid) return askForToken(WRONG);
    closeQuestion();
  } catch (error) {
    // The token has left the address, so it must not be lost because the node is still starting.
    if (!session.home && !session.token) keep(token);
    else askForToken(/** @type {Error} */ (error).message);
  }
}

export function forgetToken() {
  keep("");
  if (session.info) session.info.may_write = false;
  session.isLocked = session.info?.http === "token";
  redraw();
}

function closeQuestion() {
  const hadFocus = document.activeElement?.closest(".token");
  question = { isOpen: false, problem: "" };
  redraw();
  if (hadFocus) document.querySelector("h1")?.focus();
}

/** The form that asks for the token, if it is needed. */
export function tokenPanel() {
  const { isLocked, info } = session;
  if (!question.isOpen && !isLocked) return null;
  const close = !isLocked && h("button", { type: "button", onclick: closeQuestion }, "Close");
  const title = h("h2", {}, isLocked ? "This cluster needs a token" : "Changes need a token");
  if (info?.has_token === false) {
    const text = "This node was started without one, so browsers can only read from it.";
    return h("section.card.token", {}, title, h("p", { role: "alert" }, text), close);
  }
  return h(
    "section.card.token",
    { onkeydown: (/** @type {KeyboardEvent} */ event) => void (event.key === "Escape" && closeQuestion()) },
    title,
    h("p", {}, "Open the link that ", h("code", {}, "coterie console"), " prints, or paste it here."),
    form(
      ({ token }) => offerToken(token),
      field("Token or link", { name: "token", type: "password", required: true }),
      h("button.primary", {}, "Use token"),
      close,
    ),
    h("p.problem", { role: "alert" }, question.problem),
  );
}
