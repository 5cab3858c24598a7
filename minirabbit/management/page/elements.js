// Makes elements and redraws them, and lets the user's clicks and keys act once.  Nothing here knows the broker.
"use strict";

const DOUBLE_ENTER_MS = 500;
const $ = (id) => document.getElementById(id);

// -- making elements -----------------------------------------------------------------------------------------------------

const nodesOf = (children) => children.filter((child) => child != null).map((child) => (child instanceof Node ? child : new Text(child)));

// Gives an element its attributes, its handlers such as `onclick`, and its children.
// Texts become text nodes, so nothing that a user typed is ever read as HTML.
function filled(element, options, children) {
  for (const [name, value] of Object.entries(options)) {
    if (name.startsWith("on")) element[name] = value;
    else if (value === true) element.setAttribute(name, "");
    else if (value !== false && value != null) element.setAttribute(name, value);
  }
  element.append(...nodesOf(children));
  return element;
}

const make = (tag, options = {}, ...children) => filled(document.createElement(tag), options, children);
const shape = (tag, options = {}, ...children) => filled(document.createElementNS("http://www.w3.org/2000/svg", tag), options, children);

// -- redrawing -----------------------------------------------------------------------------------------------------------

// Makes the children of `parent` look like `children`, but keeps the nodes that are there.
// A browser drops a click whose element is replaced between the press and the release, and the focus too.
function redraw(parent, ...children) {
  const focused = document.activeElement;
  updateChildren(parent, nodesOf(children));
  if (focused === document.activeElement) return;
  // The focused element has moved or has gone.  In the second case, the keyboard goes on from the part around it.
  const successor = focused.isConnected ? focused : parent.closest("[tabindex]");
  successor?.focus({ preventScroll: true });
}

// Returns the nodes by what identifies them among their siblings: their tag, their `data-key`, and their rank among the like.
function byIdentity(nodes) {
  const counts = new Map();
  return new Map(nodes.map((node) => {
    const kind = `${node.nodeName} ${node.dataset?.key}`;
    const rank = counts.get(kind) ?? 0;
    counts.set(kind, rank + 1);
    return [`${rank} ${kind}`, node];
  }));
}

function updateChildren(parent, models) {
  const present = byIdentity([...parent.childNodes]);
  const wanted = byIdentity(models);
  for (const [identity, node] of present) if (!wanted.has(identity)) node.remove();
  let place = parent.firstChild;
  for (const [identity, model] of wanted) {
    const node = present.get(identity) ?? model;
    if (node !== model) update(node, model);
    if (node === place) place = place.nextSibling;
    else parent.insertBefore(node, place);
  }
}

function update(node, model) {
  if (node instanceof Text) {
    if (node.data !== model.data) node.data = model.data; // an assignment would end the user's selection
    return;
  }
  for (const name of node.getAttributeNames()) if (!model.hasAttribute(name)) node.removeAttribute(name);
  for (const { name, value } of model.attributes) if (node.getAttribute(name) !== value) node.setAttribute(name, value);
  node.onclick = model.onclick;
  node.onkeydown = model.onkeydown;
  updateChildren(node, [...model.childNodes]);
}

// -- tables, panels and dialogs ------------------------------------------------------------------------------------------

// Draws rows into a table.  A narrow screen leaves out the columns that are `minor`.
function table(element, columns, rows) {
  const classOf = (column) => [column.number && "number", column.minor && "minor"].filter(Boolean).join(" ");
  const head = columns.map((column) => make("th", { class: classOf(column) }, column.head ?? column.title));
  const body = rows.map((row) => {
    const cells = columns.map((column) => make("td", { class: classOf(column) }, column.cell(row)));
    const choice = row.onchoose && { class: row.chosen ? "choice chosen" : "choice", onclick: row.onchoose };
    return make("tr", { "data-key": row.name, ...choice }, ...cells);
  });
  if (!rows.length) body.push(make("tr", {}, make("td", { colspan: columns.length, class: "quiet" }, "There are none.")));
  redraw(element, make("thead", {}, make("tr", {}, ...head)), make("tbody", {}, ...body));
}

// Draws an object's entries into a description list.
function showFacts(list, facts) {
  redraw(list, ...Object.entries(facts).flatMap(([name, value]) => [make("dt", {}, name), make("dd", {}, value)]));
}

// Fills a panel and brings it into view, because it stands below a list or a picture that may be long.
function openPanel(panel, ...children) {
  panel.replaceChildren(...children);
  panel.hidden = false;
  panel.focus({ preventScroll: true });
  panel.scrollIntoView({ block: "nearest" });
}

function closePanel(panel) {
  if (panel.contains(document.activeElement)) panel.closest("main").focus({ preventScroll: true });
  panel.replaceChildren();
  panel.hidden = true;
}

// Asks a question in a dialog, and returns whether the user has pressed the button `yes`.
function sure(text, yes) {
  $("ask-text").textContent = text;
  $("ask-yes").textContent = yes;
  $("ask").returnValue = "";
  $("ask").showModal();
  return new Promise((resolve) => {
    $("ask").addEventListener("close", () => resolve($("ask").returnValue === "yes"), { once: true });
  });
}

// -- acting once ---------------------------------------------------------------------------------------------------------

// The broker may answer before the second click of a double click, so it is not enough to wait for the answer.
// These listeners capture, and so they run before those of any element.

function ignore(event) {
  event.preventDefault();
  event.stopPropagation();
}

addEventListener("click", (event) => {
  const isControl = event.target.closest("button:not(.repeatable), [role=button], .choice") !== null;
  if (isControl && event.detail > 1) ignore(event);
}, { capture: true });

let enteredAt = -Infinity; // when the last key was pressed, if it was Enter
addEventListener("keydown", (event) => {
  const isEnter = event.key === "Enter" && !event.target.matches("textarea, .repeatable");
  if (isEnter && (event.repeat || event.timeStamp - enteredAt < DOUBLE_ENTER_MS)) ignore(event);
  enteredAt = isEnter ? event.timeStamp : -Infinity;
}, { capture: true });
