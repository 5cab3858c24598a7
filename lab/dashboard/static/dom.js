// Describes elements as plain objects, and makes the document match such a description.
//
// The page draws everything again when data arrives.  `render` changes only what differs, so the focus, a scroll
// position and a running transition all survive.  A string always becomes a text node, and never markup.
//
// A page that changes by itself must also take care of its user's presses.  The end of this file does that for all pages.

const SVG = "http://www.w3.org/2000/svg";
const DOUBLE_PRESS_MS = 500;
const HOLD_MS_MAX = 3000;

/** Describe an element: h("button.primary", {onclick}, "Start").  A `key` names a child that may change its place. */
export function h(selector, attributes = {}, ...children) {
  const [tag, ...classes] = selector.split(".");
  const names = [...classes, attributes.class].flat().filter(Boolean).join(" ");
  return { tag, attributes: { ...attributes, class: names || null }, children };
}

/** Make the children of `parent` match `children`, which may hold nested arrays.  Null and false are left out. */
export function render(parent, ...children) {
  const focused = document.activeElement;
  const ancestors = [];
  for (let each = focused; each; each = each.parentElement) ancestors.push(each);
  patch(parent, children);
  if (document.activeElement === focused) return;

  // The focused element was moved or removed.  The focus goes to the element with its key, or else to what is left around it.
  const key = focused.described?.key;
  const twin = key && [...parent.querySelectorAll(focused.localName)].find((each) => each.described?.key === key && each.tabIndex >= 0);
  focusOn(twin || ancestors.find((each) => each.isConnected), { preventScroll: true });
}

/** Give the focus to an element, even to one at which the Tab key does not stop. */
export function focusOn(element, options) {
  if (element.tabIndex < 0) element.tabIndex = -1; // only with the attribute can it take the focus
  element.focus(options);
}

function patch(parent, children) {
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
  patch(node, child.children);
}

/** Return a number as people read it: 1,234 or 1.2M.  An unknown number is null or NaN, and is written as "?". */
export function count(number) {
  if (!Number.isFinite(number)) return "?";
  return (number >= 1e5 ? COMPACT : WHOLE).format(number);
}
const WHOLE = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const COMPACT = new Intl.NumberFormat("en", { notation: "compact", maximumFractionDigits: 1 });

// Presses

let release = Promise.withResolvers();
release.resolve();
let lastKey = null;

/** Wait until no button of the mouse is down.  A click is lost if its element moves between the press and the release. */
export function pointerIsUp() {
  return release.promise;
}

addEventListener("pointerdown", () => {
  lastKey = null;
  release = Promise.withResolvers();
  setTimeout(release.resolve, HOLD_MS_MAX); // a menu takes the release for itself, and the page must not stand still
});
// The click comes right after the release, and the timer lets it go first.
for (const kind of ["pointerup", "pointercancel"]) addEventListener(kind, () => setTimeout(release.resolve));

// The first half of a double press can turn "Pause" into "Resume", or bring another button there.  So the second is dropped.
function drop(event) {
  event.preventDefault();
  event.stopImmediatePropagation();
}

addEventListener("click", (click) => click.detail > 1 && drop(click), { capture: true });

addEventListener("keydown", (event) => {
  const isPress = event.key === "Enter" || (event.key === " " && event.target.matches("button, summary, [role=button]"));
  const isAgain = event.repeat || (event.key === lastKey?.key && event.timeStamp - lastKey.timeStamp < DOUBLE_PRESS_MS);
  lastKey = event;
  if (isPress && isAgain) drop(event);
}, { capture: true });
