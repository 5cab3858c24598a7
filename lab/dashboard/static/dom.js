// Describes elements as plain objects, and makes the document match such a description.
//
// The page draws everything again when data arrives.  `render` changes only what differs, so the focus, a scroll
// position and a running transition all survive.  A string always becomes a text node, and never markup.

const SVG = "http://www.w3.org/2000/svg";

/** Describe an element: h("button.primary", {onclick}, "Start").  A `key` names a child that may change its place. */
export function h(selector, attributes = {}, ...children) {
  const [tag, ...classes] = selector.split(".");
  const names = [...classes, attributes.class].flat().filter(Boolean).join(" ");
  return { tag, attributes: { ...attributes, class: names || null }, children };
}

/** Make the children of `parent` match `children`, which may hold nested arrays.  Null and false are left out. */
export function render(parent, ...children) {
  const unused = new Map([...parent.childNodes].map((node) => [node.key, node]));
  const counts = new Map();

  // Find the node of each child by its key, or else by its tag, its first class and its rank among the like.
  const pairs = children.flat(Infinity).filter((child) => child || child === 0).map((child) => {
    const kind = child.tag ? `${child.tag} ${child.attributes.key ?? child.attributes.class?.split(" ")[0]}` : "text";
    counts.set(kind, (counts.get(kind) ?? 0) + 1);
    const key = `${counts.get(kind)} ${kind}`;
    const node = unused.get(key) ?? Object.assign(create(parent, child), { key });
    unused.delete(key);
    return [node, child];
  });

  // A node that is moved loses the focus, so the others are removed before anything is inserted.
  for (const node of [...parent.childNodes]) if (!node.key || unused.has(node.key)) node.remove();
  let place = parent.firstChild;
  for (const [node, child] of pairs) {
    update(node, child);
    if (node === place) place = place.nextSibling;
    else parent.insertBefore(node, place);
  }
}

function create(parent, { tag }) {
  if (!tag) return document.createTextNode("");
  const drawn = tag === "svg" || parent.namespaceURI === SVG;
  return drawn ? document.createElementNS(SVG, tag) : document.createElement(tag);
}

function update(node, child) {
  if (!child.tag) {
    if (node.data !== String(child)) node.data = child;
    return;
  }
  const before = node.described ?? {};
  for (const name of Object.keys({ ...before, ...child.attributes })) {
    const value = child.attributes[name];
    if (value === before[name] || name === "key") continue;
    if (name.startsWith("on") || name === "value" || name === "checked") node[name] = value ?? null;
    else if (name === "style") node.style.cssText = value ?? "";
    else if (value === null || value === undefined) node.removeAttribute(name);
    else node.setAttribute(name, value);
  }
  node.described = child.attributes;
  render(node, child.children);
}

/** Return a number as people read it: 1,234 or 1.2M.  An unknown number is null or NaN, and is written as "?". */
export function count(number) {
  if (!Number.isFinite(number)) return "?";
  return (number >= 1e5 ? COMPACT : WHOLE).format(number);
}
const WHOLE = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const COMPACT = new Intl.NumberFormat("en", { notation: "compact", maximumFractionDigits: 1 });
