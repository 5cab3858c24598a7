// The view of the user's own processes, with the lines that their `links` in mini.toml lead through the lab's relays.

import { h } from "./dom.js";
import { lab } from "./lab.js";
import { drawColumn, styleOfLink } from "./nodes.js";
import { HEIGHT, WIDTH, at, caption, label, wire } from "./shapes.js";

export const address = "_commands"; // no server has this name, because no table of mini.toml can begin with "_"
export const title = "Your processes";
export const idea = "Partition or slow a node, and the lines at that node fail. Other clients stay connected.";

const FROM_X = 300;
const TO_X = 640;
const TOP = 36;
const RADIUS = 19;
const WORDS = { healthy: "healthy", slow: "slow", cut: "partitioned", dead: "one end does not run" };

const linksOf = (node) => node.links ?? []; // a node has none before its first start

/** Return the nodes that run the user's commands. */
export function own() {
  return lab.nodes.filter((node) => node.role === "command");
}

/** Return the nodes to which a link leads. */
export function behind() {
  const names = own().flatMap(linksOf).map((link) => link.to);
  return lab.nodes.filter((node) => names.includes(node.name));
}

/** Draw the commands on the left, and the ends of their links on the right.  A command can stand on both sides. */
export function draw() {
  const targets = behind();
  const from = column(own().filter((node) => linksOf(node).length || !targets.includes(node)), FROM_X, "left");
  const to = column(targets, TO_X, "right");
  const line = (node, link) => {
    const target = targets.find(({ name }) => name === link.to);
    if (!target) return null; // it has left its cluster
    const style = styleOfLink(node, target, link);
    const words = style === "slow" ? `${link.slow_ms} ms of delay each way` : WORDS[style];
    return h("g", { key: `${node.name} ${link.to}`, "data-link": `${node.name} ${link.to}` },
      h("title", {}, `${node.name} to ${link.to}: ${words}`),
      wire([FROM_X + RADIUS, from.yOf(node)], [TO_X - RADIUS, to.yOf(target)], `link ${style}`));
  };
  return [
    caption(16, 18, FROM_X, "The services of mini.toml"),
    caption(TO_X - 16, 18, WIDTH - TO_X, "Their links lead to"),
    own().map((node) => linksOf(node).map((link) => line(node, link))),
    from.drawn,
    to.drawn,
    targets.length ? legend() : label(TO_X - 16, 48, "Nothing yet. Write links = [\"redis\"] in a command's table.", "small soft"),
  ];
}

function column(nodes, x, side) {
  const height = HEIGHT - TOP - 20;
  const step = Math.min(64, height / nodes.length);
  const first = TOP + (height - step * (nodes.length - 1)) / 2;
  return {
    yOf: (node) => first + step * nodes.indexOf(node),
    drawn: at(x, first, { key: side }, drawColumn(nodes, step, () => ({ side, room: 280 }))),
  };
}

function legend() {
  return Object.entries(WORDS).map(([style, words], index) => at(FROM_X + 30 + index * 110, HEIGHT - 8, { key: style },
    wire([0, -4], [24, -4], `link ${style}`), label(30, 0, words, "small soft")));
}
