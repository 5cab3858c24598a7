// The first view: clusters above the clients' line, single servers under it, and every node with its condition.

import { h } from "../dom.js";
import { lab, nodesOf } from "../lab.js";
import { drawLinks, drawNode, placesOnCircle } from "../nodes.js";
import { HEIGHT, WIDTH, at, box, label, wire } from "../shapes.js";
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
const OUTSIDE_MAX = 4;

const isCluster = (panel) => panel.nodes.length + panel.behind.length + panel.outside.length > 1;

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
  // The backends of a balancer are drawn in its panel.  A server needs no view to be drawn.
  const servers = [...new Set([...lab.hello.views, ...lab.nodes.map((node) => node.server)])];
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

/** Draw the frame of a panel, with a link to the server's view and one line about its state. */
function frame({ server, view, width, height }, lineY) {
  const reading = lab.readings[server];
  const line = reading ? view.summary(reading.status) : "";
  const isNarrow = width < NARROW_WIDTH;
  const left = isNarrow ? 8 : 14;
  const summary = label(left, lineY, reading?.old ? `old: ${line}` : line, "small soft", Math.floor((width - (height > 100 ? 20 : 120)) / 5.6));

  // A narrow panel has no room beside its title, so there the word "failing" replaces the summary.
  const failing = isNarrow ? label(left, lineY, "failing", "small bold bad")
    : [summary, label(width - (height > 100 ? 14 : 124), lineY - 16, "failing", "small bold bad end")];
  return [
    box(0, 0, width, height, "panel", 8),
    view.draw ? h("a", { href: `#${server}` }, label(left, lineY - 16, `${view.title} ›`, "bold")) : label(left, lineY - 16, view.title, "bold"),
    flowTo(server) === "failing" ? failing : summary,
  ];
}

function roles({ server, view }) {
  const reading = lab.readings[server];
  return (node) => (reading && !reading.old && view.roleOf?.(node, reading.status)) || {};
}

function singlePanel(panel) {
  return at(panel.x, panel.y, { key: panel.server },
    frame(panel, 46), drawNode(panel.nodes[0], panel.width - 100, panel.height / 2, { side: "right" }));
}

function clusterPanel(panel) {
  const nodes = [...panel.nodes, ...panel.behind], backends = panel.behind.length + panel.outside.length;
  const draw = backends ? (all, roleOf) => fan(all, panel.outside, roleOf) : cluster;
  const hasLinks = nodes[0].role !== "command";
  const hasRoom = hasLinks && panel.width >= (backends > 3 ? 310 : 256);
  return at(panel.x, panel.y, { key: panel.server },
    frame(panel, 38),
    hasRoom ? at(panel.width / 2, 132, { key: "graph" }, draw(nodes, roles(panel))) : list(nodes, roles(panel), panel.width < NARROW_WIDTH));
}

/** Draw nodes one under the other, in a panel that is too narrow for their links. */
function list(nodes, roleOf, terse) {
  const step = Math.min(44, 172 / nodes.length), scale = Math.min(1, step / 31);
  return h("g", { transform: `translate(30 ${46 + step / 2}) scale(${scale})` },
    nodes.map((node, index) => drawNode(node, 0, (index * step) / scale, { ...roleOf(node), side: "right", terse })));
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
function fan([front, ...others], outside, roleOf) {
  const texts = outside.length > OUTSIDE_MAX ? [...outside.slice(0, OUTSIDE_MAX - 1), "and more"] : outside;
  const count = others.length + texts.length, step = count > 3 ? 132 / (count - 1) : 52;
  const places = Array.from({ length: count }, (_, index) => [25, (index - (count - 1) / 2) * step]);
  const styleOf = (node) => (node.state !== "running" || node.cut || front.state !== "running" ? "dead" : flowTo(front.server));
  return [
    others.map((node, index) => wire([-75, 0], places[index], styleOf(node))),
    places.slice(others.length).map(([x, y], index) => [wire([-75, 0], [x - 20, y]), label(x - 15, y + 4, texts[index], "mono small", 17)]),
    drawNode(front, -75, 0),
    others.map((node, index) => drawNode(node, ...places[index], { ...roleOf(node), side: "right" })),
  ];
}
