// DOM helpers. Strings always become text nodes, and a write that would change nothing is skipped.

/** @typedef {Record<string, string | number | boolean | null>} Attributes A null value removes the attribute. */

/** @param {string} id @returns {any} */
export const byId = (id) => document.getElementById(id);

/** @param {Element} element @param {Attributes} attributes */
export function setAttributes(element, attributes) {
  for (const [name, value] of Object.entries(attributes)) {
    if (value === null) element.removeAttribute(name);
    else if (element.getAttribute(name) !== String(value)) element.setAttribute(name, String(value));
  }
}

/** @param {Element} element @param {string} text */
export function setText(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

/** @param {Element} element @param {unknown} visible */
export const setVisible = (element, visible) => element.toggleAttribute("hidden", !visible);

/**
 * Uses `aria-disabled`, because a disabled button would lose the focus.
 * @param {Element} button @param {boolean} enabled
 */
export const setEnabled = (button, enabled) => setAttributes(button, { "aria-disabled": enabled ? null : true });

/** @param {string} id @param {() => unknown} action Runs only while the button is enabled. */
export function onClick(id, action) {
  const button = byId(id);
  button.addEventListener("click", () => button.hasAttribute("aria-disabled") || action());
}

/** @param {string} namespace @returns {(tag: string, attributes?: Attributes, ...children: (Node | string)[]) => any} */
const factory = (namespace) => (tag, attributes = {}, ...children) => {
  const element = document.createElementNS(namespace, tag);
  setAttributes(element, attributes);
  element.append(...children);
  return element;
};
export const html = factory("http://www.w3.org/1999/xhtml");
export const svg = factory("http://www.w3.org/2000/svg");

/** @type {WeakMap<Element, string>} */
const rendered = new WeakMap();

/**
 * Rebuilds the children of `element` if `data` differs from that of the last call.
 * @template T @param {Element} element @param {T} data @param {(data: T) => (Node | string)[]} build
 */
export function render(element, data, build) {
  const json = JSON.stringify(data);
  if (rendered.get(element) === json) return;
  rendered.set(element, json);
  element.replaceChildren(...build(data));
}

/**
 * Keeps one child for each item. A child lasts as long as its key, and so do its focus and an open menu.
 * @template T @param {Element} parent @param {T[]} items @param {(item: T) => string | number} keyOf
 * @param {(item: T) => HTMLElement} create @param {(child: any, item: T) => void} [update]
 */
export function renderList(parent, items, keyOf, create, update) {
  const keys = items.map((item) => String(keyOf(item)));
  const children = new Map([...parent.children].map((child) => [child.getAttribute("data-key") ?? "", child]));
  for (const [key, child] of children) if (!keys.includes(key)) child.remove();
  items.forEach((item, index) => {
    const child = children.get(keys[index]) ?? create(item);
    setAttributes(child, { "data-key": keys[index] });
    if (parent.children[index] !== child) parent.insertBefore(child, parent.children[index] ?? null);
    update?.(child, item);
  });
}

/** @param {HTMLSelectElement} select @param {[string | number, string][]} options Values and labels. */
export function setOptions(select, options) {
  const create = (/** @type {[string | number, string]} */ [value]) => html("option", { value });
  renderList(select, options, ([value]) => value, create, (option, [, label]) => setText(option, label));
}

/** @param {[string, Node | string][]} fields @returns {HTMLElement} */
export const fieldList = (fields) =>
  html("dl", { class: "fields" }, ...fields.flatMap(([name, value]) => [html("dt", {}, name), html("dd", {}, value)]));
