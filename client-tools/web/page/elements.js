// Creates DOM elements and updates the page with them. Strings are always inserted as text, never as markup.

function fill(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (value !== undefined && value !== false) element.setAttribute(name, value);
  }
  element.append(...nodesOf(children));
  return element;
}

// Replaces control characters and those that change the text direction, because they could disguise a name.
export function visible(text) {
  return String(text).replace(/[\p{Cc}\p{Bidi_Control}]/gu,
    (character) => "\\u" + character.charCodeAt(0).toString(16).padStart(4, "0"));
}

// Converts children, which may be nested in arrays, to DOM nodes. False, empty and missing values are skipped.
function nodesOf(children) {
  return children.flat(Infinity).filter((child) => child || child === 0)
    .map((child) => (child instanceof Node ? child : new Text(visible(child))));
}

export function html(tag, attributes, ...children) {
  return fill(document.createElement(tag), attributes, children);
}

export function svg(tag, attributes, ...children) {
  return fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);
}

// Updates only the children that differ, so that focus, text selection and tooltips survive an update. An element with
// a data-key attribute is reused when its position changes.
function patchChildren(parent, wanted) {
  const keyOf = (node) => node.dataset?.key ?? node.nodeName;
  const unused = new Map();
  for (const node of [...parent.childNodes].reverse()) {
    if (!unused.has(keyOf(node))) unused.set(keyOf(node), []);
    unused.get(keyOf(node)).push(node);
  }
  const nodes = wanted.map((node) => patchNode(unused.get(keyOf(node))?.pop(), node));
  for (const node of [...unused.values()].flat()) node.remove();
  let next = parent.firstChild;
  for (const node of nodes) {
    if (node === next) next = next.nextSibling;
    else parent.insertBefore(node, next);
  }
}

function patchNode(present, wanted) {
  if (present?.nodeName !== wanted.nodeName) return wanted;
  if (present instanceof Text) {
    if (present.data !== wanted.data) present.data = wanted.data;
  } else if (!present.isEqualNode(wanted)) {
    for (const name of present.getAttributeNames()) {
      if (!wanted.hasAttribute(name)) present.removeAttribute(name);
    }
    for (const { name, value } of wanted.attributes) present.setAttribute(name, value);
    patchChildren(present, [...wanted.childNodes]);
  }
  return present;
}

export function show(id, ...children) {
  const focused = document.activeElement;
  patchChildren(document.getElementById(id), nodesOf(children));
  if (focused !== document.activeElement) focused.focus({ preventScroll: true });
}

// Text formatting

const twoDigits = (number) => String(number).padStart(2, "0");

// Formats a duration in its two largest units, as the `lockfs` command does.
export function duration(ms) {
  const seconds = Math.max(0, Math.floor(ms / 1000));
  const [minutes, hours, days] = [60, 3600, 86400].map((unit) => Math.floor(seconds / unit));
  if (days > 0) return `${days}d${twoDigits(hours % 24)}h`;
  if (hours > 0) return `${hours}h${twoDigits(minutes % 60)}m`;
  return minutes > 0 ? `${minutes}m${twoDigits(seconds % 60)}s` : `${seconds}s`;
}

export const exactDuration = (ms) => (ms < 10000 ? `${(Math.floor(Math.max(0, ms) / 100) / 10).toFixed(1)}s` : duration(ms));

export function day(ms) {
  const date = new Date(ms);
  return `${date.getFullYear()}-${twoDigits(date.getMonth() + 1)}-${twoDigits(date.getDate())}`;
}

export function clock(ms) {
  const date = new Date(ms);
  return [date.getHours(), date.getMinutes(), date.getSeconds()].map(twoDigits).join(":");
}

export const moment = (ms) => `${day(ms)} ${clock(ms)}`;
export const number = new Intl.NumberFormat("en").format;
export const counted = (count, noun) => `${number(count)} ${noun}${count === 1 ? "" : "s"}`;

// Components shared by several sections

export const quiet = (...children) => html("span", { class: "quiet" }, children);
export const tag = (text, tone = "") => html("span", { class: `tag ${tone}` }, text);
export const note = (...children) => html("p", { class: "note" }, children);

export function heading(title, summary, ...controls) {
  return html("div", { class: "heading" }, html("h2", {}, title), quiet(summary), controls);
}

export function lockLink(name) {
  return html("a", { class: "lock", href: "#" + new URLSearchParams({ lock: name }) }, name.slice(1) || "/");
}

export function nodeName(model, name) {
  return html("span", { class: `node ${model.colourOf(name)}` }, name);
}

// The button that shows more rows. A section starts with only its first rows, so that the cost of drawing it does not
// grow with the cluster.
export function moreButton(section, shown, total) {
  return total > shown && html("p", { class: "note", "data-key": "more" }, `${number(shown)} of ${number(total)} shown `,
    html("button", { "data-more": section }, "Show more"));
}
