// The first view: clusters above the clients' line, single servers under it, and every node with its condition.

import * as commands from "../commands.js";
import { h } from "../dom.js";
import { lab, nodesOf } from "../lab.js";
import { drawColumn, drawLinks, drawNode, placesOnCircle } from "../nodes.js";
import { HEIGHT, WIDTH, at, box, label, lettersIn, wire } from "../shapes.js";
import { flowTo } from "../traffic.js";
import * as lb from "./lb.js";

export const title = "Stack";
export const idea = "Each circle is a real process on this machine. Select one, and break it.";

const MARGIN = 16, GAP = 12;
const CLUSTERS = { y: 4, height: 222 };
const SINGLES = { y: 258, height: HEIGHT - 262 };
const CLIENTS_Y = 242;
const COLUMN_WIDTH = 340;
const NARROW_WIDTH = 200;
const SINGLE_WIDTH = 280; // a title and its summary, with a node beside them
const OUTSIDE_MAX = 4;
const FAN_MAX = 5;
const ROWS_MAX = 4;

const isCluster = (panel) => panel.view === commands || panel.nodes.length + panel.behind.length + panel.outside.length > 1;

export function draw(views) {
  const panels = panelsOf(views);
  const upper = spread(panels.filter(isCluster), CLUSTERS), lower = spread(panels.filter((panel) => !isCluster(panel)), SINGLES);
  return [clients([...upper, ...lower]), upper.map(clusterPanel), lower.map(singlePanel)];
}

/** Draw the panels one under the other, for a phone. */
export function column(views) {
  let bottom = 0;
  const drawn = panelsOf(views).map((panel) => {
    const y = bottom, { height } = isCluster(panel) ? CLUSTERS : SINGLES;
    bottom += height + GAP;
    return (isCluster(panel) ? clusterPanel : singlePanel)({ ...panel, x: GAP, y, width: COLUMN_WIDTH - 2 * GAP, height });
  });
  return h("svg.picture", { viewBox: `0 0 ${COLUMN_WIDTH} ${bottom}`, role: "group" }, drawn);
}

function panelsOf(views) {
  // The backends of a balancer are drawn in its panel, and the other commands share one.  A server needs no view to be drawn.
  const ours = lab.nodes.filter((node) => node.role !== "command");
  const servers = [...new Set([...lab.hello.views, ...ours.map((node) => node.server)])];
  const balancers = servers.filter((server) => nodesOf(server)[0]?.role === "lb");
  const backends = balancers.flatMap((server) => lb.behind(server));
  const panels = servers.map((server) => {
    const isBalancer = balancers.includes(server);
    return {
      server,
      view: views[server] ?? { title: server },
      nodes: nodesOf(server).filter((node) => isBalancer || !backends.includes(node)),
      behind: isBalancer ? lb.behind(server) : [],
      outside: isBalancer ? lb.outside(server) : [],
    };
  });
  const others = commands.own().filter((node) => !backends.includes(node));
  panels.push({ server: commands.address, view: commands, nodes: others, behind: [], outside: [] });
  return panels.filter(({ nodes }) => nodes.length);
}

/** Give the panels of a row their places. */
function spread(panels, row) {
  const step = (WIDTH - 2 * MARGIN + GAP) / panels.length;
  return panels.map((panel, index) => ({ ...panel, ...row, x: MARGIN + index * step, width: step - GAP }));
}

function clients(panels) {
  const end = Math.max(90, ...panels.map((panel) => panel.x + panel.width / 2));
  return h("g.clients", {},
    label(MARGIN + 14, CLIENTS_Y + 4, lab.traffic?.running ? "Traffic" : "No traffic", "small soft"),
    wire([MARGIN + 78, CLIENTS_Y], [end, CLIENTS_Y], lab.traffic?.running && "flowing"),
    panels.map(({ server, x, y, width, height }) => at(x + width / 2, CLIENTS_Y, { key: server },
      h("path.wire", { d: `M0 0V${(y < CLIENTS_Y ? y + height : y) - CLIENTS_Y}`, class: flowTo(server) && "strong" }),
      h("circle.chip", { r: 4 }))));
}

/** Draw the title of a panel, as a link to its view if it has one. */
function heading({ server, view }, x, y, room) {
  return view.draw ? h("a", { href: `#${server}` }, label(x, y, `${view.title} ›`, "bold")) : label(x, y, view.title, "bold", lettersIn(room));
}

/** Draw the frame of a panel, with its title and one line about its state.  Both have the width `room`. */
function frame(panel, lineY, room) {
  const { server, view, width, height } = panel;
  const reading = lab.readings[server];
  const line = reading ? view.summary(reading.status) : "";
  const isNarrow = width < NARROW_WIDTH;
  const left = isNarrow ? 8 : 14;
  const summary = label(left, lineY, reading?.old ? `old: ${line}` : line, "small soft", Math.floor(room / 5.6));

  // A narrow panel has no room beside its title, so there the word "failing" replaces the summary.
  const failing = isNarrow ? label(left, lineY, "failing", "small bold bad")
    : [summary, label(left + room, lineY - 16, "failing", "small bold bad end")];
  return [box(0, 0, width, height, "panel", 8), heading(panel, left, lineY - 16, room), flowTo(server) === "failing" ? failing : summary];
}

function roles({ server, view }) {
  const reading = lab.readings[server];
  return (node) => (reading && !reading.old && view.roleOf?.(node, reading.status)) || {};
}

/** Draw a server with one node.  In a narrow panel, the node stands under the title, in place of the summary. */
function singlePanel(panel) {
  const { server, nodes: [node], width, height } = panel;
  const wide = () => [frame(panel, 46, width - 150), drawNode(node, width - 115, height / 2, { side: "right", room: 110 })];
  const narrow = () => [
    box(0, 0, width, height, "panel", 8),
    heading(panel, 8, 18, width - 16),
    drawNode(node, 24, 45, { role: flowTo(server) === "failing" ? "failing" : "", side: "right", terse: true, room: width - 28 }),
  ];
  return at(panel.x, panel.y, { key: server }, width < SINGLE_WIDTH ? narrow() : wide());
}

function clusterPanel(panel) {
  const nodes = [...panel.nodes, ...panel.behind], backends = panel.behind.length + panel.outside.length;
  const draw = backends ? (all, roleOf) => fan(all, panel.outside, roleOf, panel.width / 2) : cluster;
  const isGraph = panel.view !== commands && panel.behind.length <= FAN_MAX && panel.width >= (backends > 3 ? 310 : 256);
  return at(panel.x, panel.y, { key: panel.server },
    frame(panel, 38, panel.width - 24),
    isGraph ? at(panel.width / 2, 132, { key: "graph" }, draw(nodes, roles(panel))) : list(nodes, roles(panel), panel.width));
}

/** Draw nodes without their links, in as many columns as they need and as `width` allows. */
function list(nodes, roleOf, width) {
  const columns = Math.max(1, Math.min(Math.ceil(nodes.length / ROWS_MAX), Math.floor(width / NARROW_WIDTH)));
  const rows = Math.ceil(nodes.length / columns);
  const step = Math.min(44, 172 / rows);
  const optionsOf = (node) => ({ ...roleOf(node), side: "right", terse: width < NARROW_WIDTH, room: width / columns - 30 });
  return Array.from({ length: columns }, (_, column) => at(30 + (column * width) / columns, 46 + step / 2, {},
    drawColumn(nodes.slice(column * rows, (column + 1) * rows), step, optionsOf)));
}

/** Draw nodes around the origin, each linked to each other.  Up to five stand on a circle, and more in two rows. */
export function cluster(nodes, roleOf = () => ({})) {
  const columns = Math.ceil(nodes.length / 2), step = 246 / columns;
  const inRows = (_, index) => [((index % columns) - (columns - 1) / 2) * step, index < columns ? -28 : 28];
  const places = nodes.length > 5 ? nodes.map(inRows) : placesOnCircle(nodes.length, 60);
  const sideOf = ([across, down]) => {
    if (nodes.length > 5) return down < 0 ? "above" : "below";
    return nodes.length <= 3 && down >= 0 ? "below" : across < -1 ? "left" : "right";
  };
  return [
    drawLinks(nodes, places),
    nodes.map((node, index) => drawNode(node, ...places[index], { ...roleOf(node), side: sideOf(places[index]), terse: nodes.length > 3 })),
  ];
}

/** Draw the first node before all the others, as a balancer stands before its backends.  Those `outside` the lab are addresses. */
function fan([front, ...others], outside, roleOf, right) {
  const texts = outside.length > OUTSIDE_MAX ? [...outside.slice(0, OUTSIDE_MAX - 1), "and more"] : outside;
  const count = others.length + texts.length, step = count > 3 ? 132 / (count - 1) : 52;
  const places = Array.from({ length: count }, (_, index) => [25, (index - (count - 1) / 2) * step]);
  const isCutOff = (node) => node.cut && node.role === "demo"; // a partition of a command cuts only its `links`
  const styleOf = (node) => (node.state !== "running" || isCutOff(node) || front.state !== "running" ? "dead" : flowTo(front.server));
  return [
    others.map((node, index) => wire([-75, 0], places[index], styleOf(node))),
    places.slice(others.length).map(([x, y], index) => [wire([-75, 0], [x - 20, y]), label(x - 15, y + 4, texts[index], "mono small", 17)]),
    drawNode(front, -75, 0),
    others.map((node, index) => drawNode(node, ...places[index], { ...roleOf(node), side: "right", room: right - 29 })),
  ];
}
