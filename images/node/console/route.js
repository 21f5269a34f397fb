// The address after "#" names the view and its parameters, so links, reloading and Back all work.

/** @typedef {Record<string, string | number | null | undefined>} Query */

export function route() {
  const [, view, query] = /^#\/([^?]*)\??(.*)/.exec(location.hash) ?? [];
  return { view: view || "overview", parameters: new URLSearchParams(query) };
}

/** @param {string} name */
export const parameter = (name) => route().parameters.get(name) ?? "";

/** @param {Query} query the parameters; empty ones are left out */
export function queryString(query) {
  const given = Object.entries(query).filter(([, value]) => value);
  const pairs = given.map((pair) => pair.map((part) => encodeURIComponent(String(part))).join("="));
  return pairs.length > 0 ? `?${pairs.join("&")}` : "";
}

/** @type {(view: string, query?: Query) => string} */
export const linkTo = (view, query) => `#/${view}${queryString({ node: parameter("node"), ...query })}`;

/** @param {Query} changes to the parameters of the current view */
export function linkWith(changes) {
  const { view, parameters } = route();
  return linkTo(view, { ...Object.fromEntries(parameters), ...changes });
}

/** @param {Query} changes */
export function go(changes) {
  location.hash = linkWith(changes);
}
