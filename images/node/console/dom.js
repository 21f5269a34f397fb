// Views describe elements as plain objects, and `patch` makes the document match them. Strings only ever
// become text nodes or attribute values, so no data can turn into markup.

/** @typedef {{tag: string, attributes: Record<string, any>, children: Child[]}} Spec */
/** @typedef {Spec | string | number | false | null | undefined | Children} Child */
/** @typedef {Child[]} Children */

const SVG = "http://www.w3.org/2000/svg";

/**
 * What each node was last made from.
 * @type {WeakMap<Node, {key: string, attributes: Record<string, any>}>}
 */
const made = new WeakMap();

/**
 * Describes an element. `key` identifies it in a list, `on…` are handlers, and `style` is an object.
 * @param {string} selector a tag with classes, such as "p.note"
 * @param {Record<string, any>} attributes
 * @param {Child[]} children
 * @returns {Spec}
 */
export function h(selector, attributes = {}, ...children) {
  const [tag, ...classes] = selector.split(".");
  const names = [...classes, attributes.class].filter(Boolean).join(" ");
  return { tag, attributes: { ...attributes, class: names || null }, children };
}

/**
 * Changes only what differs. Elements survive, and with them focus, typed text and scroll positions.
 * @param {Element} parent
 * @param {Child[]} children
 */
export function patch(parent, children) {
  const wanted = flatten(children, "", new Map());
  const kept = new Map();
  for (const node of [...parent.childNodes]) {
    const key = made.get(node)?.key ?? "";
    if (wanted.has(key)) kept.set(key, node);
    else node.remove();
  }
  let next = parent.firstChild;
  for (const [key, child] of wanted) {
    const node = kept.get(key) ?? create(parent, child);
    // Moving an element would take its focus, so the others move around it.
    if (node === next || node.contains(document.activeElement)) next = node.nextSibling;
    else parent.insertBefore(node, next);
    if (typeof child === "string") updateText(node, child);
    else updateElement(node, child);
    made.set(node, { key, attributes: typeof child === "string" ? {} : child.attributes });
  }
}

/**
 * A child without a key is identified by its position. Absent ones count, so they shift nothing.
 * @param {Child[]} children
 * @param {string} prefix
 * @param {Map<string, Spec | string>} flat
 */
function flatten(children, prefix, flat) {
  children.forEach((child, index) => {
    if (child === null || child === undefined || child === false) return;
    if (Array.isArray(child)) flatten(child, `${prefix}${index}.`, flat);
    else if (typeof child !== "object") flat.set(prefix + index, String(child));
    else flat.set(`${prefix}${child.tag}:${child.attributes.key ?? index}`, child);
  });
  return flat;
}

/** @type {(parent: Element, child: Spec | string) => Node} */
function create(parent, child) {
  if (typeof child === "string") return document.createTextNode(child);
  const isSvg = child.tag === "svg" || parent.namespaceURI === SVG;
  return isSvg ? document.createElementNS(SVG, child.tag) : document.createElement(child.tag);
}

/** @type {(node: Text, text: string) => void} */
function updateText(node, text) {
  if (node.data !== text && !isSelected(node)) node.data = text;
}

/** @type {(element: HTMLElement, spec: Spec) => void} */
function updateElement(element, { attributes, children }) {
  const old = made.get(element)?.attributes ?? {};
  for (const name in { ...old, ...attributes }) {
    if (name !== "key" && attributes[name] !== old[name]) setAttribute(element, name, attributes[name]);
  }
  // A feed drops its oldest rows, so it stands still while the user works with one of them.
  if (attributes["data-feed"]) {
    const isHeld = made.has(element) && (isSelected(element) || element.matches(":has(:focus-visible)"));
    if (element.toggleAttribute("data-held", isHeld)) return;
  }
  patch(element, children);
  // Once the user has changed a field, it no longer follows its attributes.
  for (const name of element.matches("input, select") ? ["value", "checked"] : []) {
    if (attributes[name] !== old[name]) Object.assign(element, { [name]: attributes[name] });
  }
}

/** @type {(element: HTMLElement, name: string, value: any) => void} */
function setAttribute(element, name, value) {
  if (name.startsWith("on")) Object.assign(element, { [name]: value });
  else if (name === "style") Object.assign(element.style, value);
  else if (value === null || value === undefined || (value === false && !name.startsWith("aria-"))) {
    element.removeAttribute(name);
  } else element.setAttribute(name, value);
}

/** @param {Node} node */
function isSelected(node) {
  const selection = getSelection();
  return Boolean(selection && !selection.isCollapsed && selection.containsNode(node, true));
}
