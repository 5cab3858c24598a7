// The key-value store: the ring, the copies of one key, what each node believes of the others, and the trees that differ.

import { count, h } from "../dom.js";
import { ask, lab, nodesOf } from "../lab.js";
import { conditionOf, drawLinks, drawNode, glyph, placesOnCircle } from "../nodes.js";
import { at, box, caption, label, onCircle, several } from "../shapes.js";

export const title = "Key-value store";
export const idea = "Each node has a lane of the ring. A key belongs to the next three nodes.";

const RING = { x: 186, y: 166, radius: 143 };
const BELIEFS = { alive: "running", suspect: "starting", dead: "killed" };

const memberOf = (status, name) => status.nodes.find((member) => member.name === name);
const hintsOf = (status) => status.nodes.reduce((sum, member) => sum + (member.hints ?? 0), 0);
const numberOf = (name) => name.replace(/^kv-/, "");

export function summary(status) {
  return `${several(status.ring.n_val, "copy", "copies")} of each key · ${several(hintsOf(status), "hint")}`;
}

export function roleOf(node, status) {
  const member = memberOf(status, node.name);
  return { role: member?.answers ? several(member.keys, "key") : "no answer" };
}

export function controls(status) {
  const field = { placeholder: status.about, spellcheck: "false", maxlength: 200, value: lab.about.kv ?? "" };
  return h("label", {}, "bucket/key", h("input", { ...field, oninput: (event) => ask(event.target.value) }));
}

export function draw(status) {
  const nodes = nodesOf("kv");
  return [ring(status, nodes), copies(status, 384, 18, 270), beliefs(status, nodes, 682, 18), trees(status, nodes, 682, 188)];
}

function ring(status, nodes) {
  const places = placesOnCircle(nodes.length, 76);
  const placeOf = (name) => places[nodes.findIndex((node) => node.name === name)];
  const owners = status.key?.owners ?? [];
  return at(RING.x, RING.y, { key: "ring" },
    h("circle.band", { r: RING.radius }),
    nodes.map((node, index) => ranges(status.ring.first_owners, node, RING.radius + 9 - (18 * index) / nodes.length, 18 / nodes.length)),
    drawLinks(nodes, places),
    owners.filter(placeOf).map((name) => h("path.wire.strong", { key: name, d: `M0 0L${placeOf(name)}` })),
    status.nodes.map((member) => Object.entries(member.hints_for ?? {}).map(([owner, hints]) =>
      hints > 0 && placeOf(owner) && placeOf(member.name) && hintArrow(placeOf(member.name), placeOf(owner), hints))),
    hintsOf(status) > 0 && [hintArrow([-188, 154], [-124, 154], hintsOf(status)), label(-138, 158, "hints", "small soft")],
    status.key && [keySign(0, 0), hand(status.key.position)],
    nodes.map((node, index) => {
      const leads = owners.includes(node.name), role = status.key && (leads ? "owner" : "fallback");
      return drawNode(node, ...places[index], { role, leads, side: places[index][1] < 0 ? "above" : "below" });
    }));
}

function keySign(x, y) {
  return at(x, y, {}, box(-16, -9, 32, 18, "accent", 9), label(0, 4, "key", "small bold middle inverse"));
}

/** Mark the key's place on the ring, and the direction in which its owners are found. */
function hand(position) {
  const outside = RING.radius + 14, [x, y] = onCircle(0.05, outside);
  return h("g.hand", { style: `transform: rotate(${position}turn)` },
    h("path.wire.strong", { d: `M0 ${14 - RING.radius}V${-outside}A${outside} ${outside} 0 0 1 ${x} ${y}` }),
    h("path.accent", { d: `M7 ${-outside}l-8 -4v8z`, transform: "rotate(18)" }),
    h("g", { style: `transform: translate(0, ${-RING.radius}px) rotate(${-position}turn)` }, keySign(0, 0)));
}

/** Draw one node's lane of the ring: a stroke for each partition of which it is the first owner. */
function ranges(firstOwners, node, radius, depth) {
  const strokes = firstOwners.map((owner, index) => {
    const turn = (index + 0.5) / firstOwners.length;
    return owner === node.name ? `M${onCircle(turn, radius)}L${onCircle(turn, radius - depth)}` : "";
  });
  const style = [conditionOf(node).shape, lab.selected.includes(node.name) && "chosen"];
  return h("path.ranges", { key: node.name, d: strokes.join(""), class: style }, h("title", {}, `The partitions of ${node.name}`));
}

/** Draw the hints that one node keeps for another, as an arrow. */
function hintArrow([x1, y1], [x2, y2], hints) {
  const length = Math.hypot(x2 - x1, y2 - y1), angle = (Math.atan2(y2 - y1, x2 - x1) * 180) / Math.PI;
  return h("g.hint", { transform: `translate(${x1} ${y1}) rotate(${angle})` },
    h("title", {}, several(hints, "hint")),
    h("path.wire.detour", { d: `M18 0H${length - 24}` }),
    h("path.warn", { d: `M${length - 19} 0l-7 -4v8z` }));
}

/** Draw the key's preference list: its owners, then its fallbacks, each with the values that it holds. */
function copies({ key, about }, x, y, width) {
  const shown = key?.nodes.slice(0, 6) ?? [], step = Math.min(57, 288 / shown.length);
  return at(x, y, { key: "copies" },
    caption(0, 0, width, "Copies of the key", key ? `in partition ${key.partition}` : ""),
    !key && label(0, 30, about ? "No node can tell where this key belongs." : "", "small soft", 46),
    shown.map((copy, index) => {
      const duty = copy.owner ? "owner" : copy.stands_in_for ? `stands in for ${copy.stands_in_for}` : "fallback";
      const siblings = copy.siblings ?? [];
      const values = siblings.slice(0, 2).map(({ dot, value }) => `${dot} ${value ?? "(deleted)"}`);
      const remark = copy.hint ? "hint" : copy.sibling_count > 1 ? `${copy.sibling_count} siblings` : "";
      return at(0, 16 + index * step, { key: copy.name },
        box(0, 0, width, step - 6, copy.owner ? "wash" : copy.hint ? "hollow" : "panel", 6),
        label(10, 16, copy.name, "small bold", 8),
        label(62, 16, duty, copy.owner ? "small accent" : "small soft", 24),
        label(width - 10, 16, remark, "small bold warn end"),
        values.map((value, line) => label(10, 31 + line * 13, value, "mono", 38)),
        !values.length && label(10, 32, copy.answers ? "holds nothing" : "does not answer", copy.answers ? "small soft" : "small bad"));
    }));
}

/** Draw a grid with a row and a column for each node.  `cell` draws one crossing, and `end` the end of a row. */
function grid(nodes, cell, end) {
  const width = Math.min(26, 140 / nodes.length), height = Math.min(22, 110 / nodes.length);
  return [
    nodes.map((node, column) => label(58 + column * width, 23, numberOf(node.name), "small soft middle", 3)),
    nodes.map((node, row) => at(0, 39 + row * height, { key: node.name },
      label(0, 4, node.name, "small soft", 7),
      nodes.map((other, column) => at(58 + column * width, 0, { key: other.name },
        other === node ? h("circle.track", { r: 2 }) : cell(node.name, other.name))),
      end(node.name))),
  ];
}

function beliefs(status, nodes, x, y) {
  const cell = (name, other) => {
    const belief = memberOf(status, name)?.sees?.[other];
    return belief ? [h("title", {}, `${name} believes that ${other} is ${belief}`), belief === "suspect"
      ? label(0, 4, "?", "bold warn middle") : h("g", { transform: "scale(0.8)" }, glyph(BELIEFS[belief]))] : label(0, 3, "–", "soft middle");
  };
  const hints = (name) => {
    const held = memberOf(status, name)?.hints;
    return label(242, 4, held === undefined ? "–" : count(held), held ? "small bold warn end" : "small soft end");
  };
  return at(x, y, { key: "beliefs" },
    caption(0, 0, 242, "What each believes", "? is suspect"), label(242, 23, "hints", "small soft end"), grid(nodes, cell, hints));
}

function trees(status, nodes, x, y) {
  const cell = (name, other) => {
    const pair = status.differing.find((each) => each.nodes.includes(name) && each.nodes.includes(other));
    if (pair) return label(0, 4, pair.count, "small bold warn middle");
    return label(0, 4, memberOf(status, name)?.answers && memberOf(status, other)?.answers ? "=" : "–", "soft middle");
  };
  const keys = (name) => label(242, 4, memberOf(status, name)?.answers ? count(memberOf(status, name).keys) : "–", "small soft end");
  return at(x, y, { key: "trees" },
    caption(0, 0, 242, "Merkle trees", "partitions that differ"), label(242, 23, "keys", "small soft end"), grid(nodes, cell, keys));
}

export function experiments(status) {
  const names = nodesOf("kv").map((node) => node.name);
  return [
    {
      title: "Cut the store in two",
      expect: "Each side declares the other dead, and still takes writes. After “Restore all”, hints bring them across.",
      wish: { do: "cut", name: names.slice(0, 2).join(" ") },
    },
    {
      title: "Kill an owner of the key",
      expect: "The first fallback stands in, and keeps the new writes as hints. It delivers them when the owner is back.",
      wish: { do: "kill", name: status?.key?.owners[0] },
    },
    {
      title: "Freeze a node",
      expect: "The others suspect it, and later declare it dead. When it resumes, it refutes that.",
      wish: { do: "pause", name: names.at(-1) },
    },
  ];
}
