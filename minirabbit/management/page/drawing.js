// Draws exchanges, bindings and queues: messages go from left to right.
//
//   [orders  topic] ──── eu.* ───▶ [europe  3]
//
// An exchange that other exchanges feed is drawn one column further to the right.  Every text is set as text, never as HTML:
// names and keys come from anybody who may declare a queue.
"use strict";

const SVG = "http://www.w3.org/2000/svg";
const BOX = { width: 190, height: 38, gap: 14, between: 190 };
const BOXES_MAX = 60;

function shape(name, attributes = {}, text = "") {
  const element = document.createElementNS(SVG, name);
  for (const [key, value] of Object.entries(attributes)) element.setAttribute(key, value);
  element.textContent = text;
  return element;
}

const shortened = (text, length) => (text.length > length ? text.slice(0, length - 1) + "…" : text);

// The column of each exchange: one more than that of the exchanges that feed it.  Cycles end at the number of exchanges.
function columnsOf(exchanges, bindings) {
  const column = new Map(exchanges.map((exchange) => [exchange.name, 0]));
  const feeding = bindings.filter((binding) => binding.destination_type === "exchange");
  for (let round = 0; round < exchanges.length; round++) {
    let moved = false;
    for (const { source, destination } of feeding) {
      const wanted = column.get(source) + 1;
      if (column.has(destination) && wanted > column.get(destination) && wanted < exchanges.length) {
        column.set(destination, wanted);
        moved = true;
      }
    }
    if (!moved) break;
  }
  return column;
}

// Returns an SVG element.  `choose` is called with the name of an exchange that was clicked.
function drawing(exchanges, queues, bindings, choose) {
  const columns = columnsOf(exchanges, bindings);
  const last = Math.max(0, ...columns.values()) + 1;
  const positions = new Map();
  const heights = [];
  const position = (key, column) => {
    const row = heights[column] ?? 0;
    heights[column] = row + 1;
    positions.set(key, { x: 12 + column * (BOX.width + BOX.between), y: 12 + row * (BOX.height + BOX.gap) });
  };
  const shownExchanges = exchanges.slice(0, BOXES_MAX);
  const shownQueues = queues.slice(0, BOXES_MAX);
  for (const exchange of shownExchanges) position("e:" + exchange.name, columns.get(exchange.name));
  for (const queue of shownQueues) position("q:" + queue.name, last);

  const width = 24 + (last + 1) * BOX.width + last * BOX.between;
  const height = 12 + Math.max(1, ...heights.map((count) => count ?? 0)) * (BOX.height + BOX.gap);
  const picture = shape("svg", { viewBox: `0 0 ${width} ${height}`, role: "img", "aria-label": "Exchanges, bindings and queues" });

  // The lines first, so that the boxes lie on top.  A fanout exchange does not look at keys.
  const ways = new Map();
  const fanouts = new Set(exchanges.filter((exchange) => exchange.type === "fanout").map((exchange) => exchange.name));
  for (const binding of bindings) {
    const from = positions.get("e:" + binding.source);
    const to = positions.get((binding.destination_type === "queue" ? "q:" : "e:") + binding.destination);
    if (!from || !to) continue;
    const key = `${from.x},${from.y},${to.x},${to.y}`;
    if (!ways.has(key)) ways.set(key, { from, to, keys: [] });
    ways.get(key).keys.push(binding.routing_key || argumentsOf(binding) || (fanouts.has(binding.source) ? "" : "(empty key)"));
  }
  for (const { from, to, keys } of ways.values()) {
    const [x1, y1, x2, y2] = [from.x + BOX.width, from.y + BOX.height / 2, to.x, to.y + BOX.height / 2];
    const bend = Math.max(40, Math.abs(x2 - x1) / 2);
    picture.append(shape("path", { d: `M${x1} ${y1} C${x1 + bend} ${y1} ${x2 - bend} ${y2} ${x2} ${y2}` }));
    const label = keys.length > 2 ? `${keys[0]}, and ${keys.length - 1} more` : keys.join(", ");
    const text = shape("text", { class: "key", x: x2 - 8, y: y2 - 5, "text-anchor": "end" }, shortened(label, 24));
    text.append(shape("title", {}, keys.join("\n")));
    picture.append(text);
  }

  const box = (name, kind, detail, { x, y }, title) => {
    const group = shape("g", { class: kind, transform: `translate(${x} ${y})` });
    group.append(shape("title", {}, title));
    group.append(shape("rect", { width: BOX.width, height: BOX.height, rx: 6 }));
    group.append(shape("text", { x: 10, y: 16 }, shortened(name, 25)));
    group.append(shape("text", { class: "kind", x: 10, y: 31 }, detail));
    picture.append(group);
    return group;
  };
  for (const exchange of shownExchanges) {
    const name = exchange.name || "(default exchange)";
    const group = box(name, "exchange", exchange.type, positions.get("e:" + exchange.name), name);
    group.addEventListener("click", () => choose(exchange.name));
  }
  for (const queue of shownQueues) {
    const detail = `${queue.messages_ready} ready, ${queue.messages_unacknowledged} unacknowledged`;
    box(queue.name, "queue", detail, positions.get("q:" + queue.name), queue.name);
  }
  return picture;
}

const argumentsOf = (binding) =>
  Object.entries(binding.arguments).map(([name, value]) => `${name}=${JSON.stringify(value)}`).join(", ");

// A line chart: `series` is a list of {name, color, values}; all have the same length.
function chart(series) {
  const [width, height, left] = [900, 170, 56];
  const picture = shape("svg", { viewBox: `0 0 ${width} ${height}`, preserveAspectRatio: "none", "aria-hidden": "true" });
  const most = Math.max(1, ...series.flatMap((each) => each.values));
  const count = Math.max(2, ...series.map((each) => each.values.length));
  for (const part of [0, 0.5, 1]) {
    const y = height - 8 - part * (height - 24);
    picture.append(shape("path", { d: `M${left} ${y}H${width}`, stroke: "var(--line)", fill: "none" }));
    picture.append(shape("text", { x: left - 8, y: y + 4, "text-anchor": "end", "font-size": 12, fill: "var(--quiet)" },
      (most * part).toLocaleString("en", { notation: "compact", maximumFractionDigits: 1 })));
  }
  for (const { color, values } of series) {
    const points = values.map((value, index) => {
      const x = left + ((index + count - values.length) * (width - left)) / (count - 1);
      return `${x.toFixed(1)},${(height - 8 - (value / most) * (height - 24)).toFixed(1)}`;
    });
    picture.append(shape("polyline", { points: points.join(" "), fill: "none", stroke: color, "stroke-width": 2 }));
  }
  return picture;
}
