// Creates and updates elements. Everything that a node reports becomes text or attributes, never markup.

const SVG = "http://www.w3.org/2000/svg";

/** Returns an HTML element with attributes and children; strings become text. */
export function element(name, attributes = {}, ...children) {
  return filled(document.createElement(name), attributes, children);
}

/** Returns an SVG element with attributes and children; strings become text. */
export function drawn(name, attributes = {}, ...children) {
  return filled(document.createElementNS(SVG, name), attributes, children);
}

/** Returns the element with an id. */
export function byId(id) {
  return document.getElementById(id);
}

/** Escapes unprintable characters: ids may contain newlines and bidirectional control characters. */
export function printable(text) {
  return text.replace(/(?! )[\p{C}\p{Z}]/gu, (letter) => {
    const code = letter.codePointAt(0).toString(16);
    return code.length > 2 ? `\\u${code.padStart(4, "0")}` : `\\x${code.padStart(2, "0")}`;
  });
}

/** Sets the text only if it differs, so that screen readers announce only changes. */
export function say(node, text) {
  const shown = printable(text);
  if (node.textContent !== shown) node.textContent = shown;
}

/** Shows lines in a list, or hides the list's card if there are none. An unchanged line keeps its selection, so that it can be copied. */
export function drawLines(id, lines) {
  const list = byId(id);
  list.closest(".card").hidden = lines.length === 0;
  while (list.children.length > lines.length) list.lastElementChild.remove();
  lines.forEach((line, i) => say(list.children[i] ?? list.appendChild(element("li")), line));
}

/** Returns a link to another member's page. */
export function link(base, text) {
  return element("a", { href: `${base}/` }, text);
}

function filled(node, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (value !== null && value !== undefined && value !== false) node.setAttribute(name, value === true ? "" : value);
  }
  node.append(...children.map((child) => (typeof child === "string" ? printable(child) : child)));
  return node;
}
