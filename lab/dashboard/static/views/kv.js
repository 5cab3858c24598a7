// The key-value store: the ring, the copies of one key, what each node believes of the others, and the trees that differ.

import { count, h } from "../dom.js";
import { ask, lab, nodesOf } from "../lab.js";
import { drawLinks, drawNode, glyph, placesOnCircle } from "../nodes.js";
import { at, box, caption, explainedLabel, label, onCircle, several } from "../shapes.js";
import { glossaryLink } from "../words.js";

export const title = "Key-value store";
export const idea = "A key’s hash picks a partition, and each partition has its owners.";

const RING = { x: 186, y: 168, radius: 160, depth: 42, turns: 0.86 };
const HUES = 7; // in pictures.css
const BELIEFS = { alive: "running", suspect: "starting", dead: "killed" };

const memberOf = (status, name) => status.nodes.find((member) => member.name === name);
const hintsOf = (status) => status.nodes.reduce((sum, member) => sum + (member.hints ?? 0), 0);
const hueOf = (name) => `hue-${nodesOf("kv").findIndex((node) => node.name === name) % HUES}`;
const numberOf = (name) => name.replace(/^kv-/, "");

export function summary(status) {
  const silent = status.nodes.filter((member) => !member.answers).length, hints = hintsOf(status);
  const state = silent && !hints ? `${several(silent, "node")} silent` : several(hints, "hint");
  return `${several(status.ring.n_val, "copy", "copies")} · ${state}`;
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
  const places = placesOnCircle(nodes.length, 62);
  const placeOf = (name) => places[nodes.findIndex((node) => node.name === name)];
  const owners = status.key?.owners ?? [];
  return at(RING.x, RING.y, { key: "ring" },
    status.nearby && partitions(status, nodes),
    drawLinks(nodes, places),
    status.nodes.map((member) => Object.entries(member.hints_for ?? {}).map(([owner, hints]) =>
      hints > 0 && placeOf(owner) && placeOf(member.name) && hintArrow(placeOf(member.name), placeOf(owner), hints))),
    hintsOf(status) > 0 && [hintArrow([-196, 154], [-132, 154], hintsOf(status)), explainedLabel(-146, 158, "hints", "small soft")],
    nodes.map((node, index) => {
      const leads = owners.includes(node.name), role = status.key && (leads ? "owner" : "fallback");
      return drawNode(node, ...places[index], { role, leads, hue: hueOf(node.name), side: places[index][1] < 0 ? "above" : "below" });
    }));
}

/** Draw the partitions around that of the key, which is at the top.  Each has a cell for each owner, the first one outside. */
function partitions({ nearby, ring }, nodes) {
  const width = RING.turns / nearby.length, middle = (nearby.length - 1) / 2, inner = RING.radius - RING.depth;
  const cell = (name, turn, outer, depth) => {
    const isAway = nodes.find((node) => node.name === name)?.state !== "running";
    const [x, y] = onCircle(turn, outer - depth / 2);
    return h("g.cell", { class: [hueOf(name), isAway && "away", lab.selected.includes(name) && "chosen"], "data-owner": name },
      h("path", { d: sector(turn, width, outer, outer - depth) }), label(x, y + 3.8, numberOf(name), "small middle", 3));
  };
  return [
    nearby.map(({ partition, owners }, index) => h("g.partition", { key: index, class: index === middle && "of-key" },
      h("title", {}, `Partition ${partition} is on ${owners.join(", ")}`),
      owners.map((name, rank) => cell(name, (index - middle) * width, RING.radius - (rank * RING.depth) / owners.length, RING.depth / owners.length)))),
    h("path.outline", { d: sector(0, width, RING.radius, inner) }),
    h("path.wire", { d: `M-84 -156L-70 -163H-22V${-RING.radius}` }),
    label(-88, -152, "the key", "small bold end"),
    label(0, 134, `${count(ring.first_owners.length - nearby.length)} more`, "small soft middle"),
    label(0, 147, "partitions", "small soft middle"),
  ];
}

/** Return the outline of a piece of the ring.  Its middle is at `turn`, and `width` is in turns too. */
function sector(turn, width, outer, inner) {
  const [from, to] = [turn - width / 2, turn + width / 2];
  return `M${onCircle(from, outer)}A${outer} ${outer} 0 0 1 ${onCircle(to, outer)}L${onCircle(to, inner)}A${inner} ${inner} 0 0 0 ${onCircle(from, inner)}Z`;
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
    caption(0, 0, width, "Replicas of the key", key ? `in partition ${key.partition}` : ""),
    !key && label(0, 30, about ? "No node can tell where this key belongs." : "", "small soft", 46),
    shown.map((copy, index) => {
      const duty = copy.owner ? "owner" : copy.stands_in_for ? `stands in for ${copy.stands_in_for}` : "fallback";
      const siblings = copy.siblings ?? [];
      const values = siblings.slice(0, 2);
      const remark = copy.hint ? "hint" : copy.sibling_count > 1 ? `${copy.sibling_count} siblings` : "";
      return at(0, 16 + index * step, { key: copy.name },
        box(0, 0, width, step - 6, copy.owner ? "wash" : copy.hint ? "hollow" : "panel", 6),
        label(10, 16, copy.name, "small bold", 8),
        label(62, 16, duty, copy.owner ? "small accent" : "small soft", 24),
        explainedLabel(width - 10, 16, remark, "small bold warn end"),
        values.map(({ dot, value }, line) => [
          h("text.mono.soft", { x: 10, y: 31 + line * 13 }, glossaryLink("dot", dot)),
          label(17 + dot.length * 6.6, 31 + line * 13, value ?? "(deleted)", "mono", 37 - dot.length),
        ]),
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
    caption(0, 0, 242, "Failure detector", "? suspect, – unknown"), explainedLabel(242, 23, "hints", "small soft end"), grid(nodes, cell, hints));
}

function trees(status, nodes, x, y) {
  const cell = (name, other) => {
    const pair = status.differing.find((each) => each.nodes.includes(name) && each.nodes.includes(other));
    if (pair) return label(0, 4, pair.count, "small bold warn middle");
    return label(0, 4, memberOf(status, name)?.answers && memberOf(status, other)?.answers ? "=" : "–", "soft middle");
  };
  const keys = (name) => label(242, 4, memberOf(status, name)?.answers ? count(memberOf(status, name).keys) : "–", "small soft end");
  return at(x, y, { key: "trees" },
    caption(0, 0, 242, glossaryLink("merkle-tree", "Merkle trees"), "partitions that differ"), label(242, 23, "keys", "small soft end"), grid(nodes, cell, keys));
}

export function experiments(status) {
  return [
    {
      title: "Kill an owner of the key",
      expect: "The first fallback stands in, and keeps the new writes as hints. After “Restore all”, it delivers them.",
      chapter: "learn/4-dynamo.md#a-node-crashes-hinted-handoff",
      action: { do: "kill", name: status?.key?.owners[0] },
      nodesMin: { kv: 4 },
    },
    {
      title: "Freeze a node",
      expect: "The others suspect it, and later declare it dead. After “Restore all”, all believe again that it is alive.",
      chapter: "learn/4-dynamo.md#who-is-alive-gossip",
      action: { do: "pause", name: nodesOf("kv").at(-1)?.name },
      nodesMin: { kv: 2 },
    },
  ];
}
