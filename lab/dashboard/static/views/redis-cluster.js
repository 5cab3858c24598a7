// Redis Cluster: the 16,384 slots in the colours of their masters, and under them each master with its replicas.

import { count, h } from "../dom.js";
import { nodesOf } from "../lab.js";
import { drawNode } from "../nodes.js";
import { at, box, caption, label, several } from "../shapes.js";

export const title = "Redis Cluster";
export const idea = "Each key belongs to one of 16,384 slots, and each slot to one master.";
export const offer = "Redis Cluster spreads the keys over three masters, each of which has a replica.";

const SLOTS = 16384, HUES = 7;
const LEFT = 16, BAR = 908, MASTERS_Y = 160, REPLICAS_Y = 262;

const xOf = (slot) => LEFT + (BAR * slot) / SLOTS;
const slotsIn = (ranges) => ranges.reduce((sum, [first, last]) => sum + last - first + 1, 0);
const stateOf = (node, status) => status.nodes.find((each) => each.address === node.address);

/** Return each node of the lab with its own `state`, if it answers, and with what is `known` of it in any case. */
function membersOf(status) {
  const views = status.nodes.map((state) => Object.values(state.view));
  const newest = (view) => Math.max(...view.map((each) => each.epoch));
  const seen = views.toSorted((one, other) => newest(other) - newest(one)).flat();
  return nodesOf("redis-cluster").map((node, index) => {
    const state = stateOf(node, status), opinions = seen.filter((each) => each.address === node.address);
    const doubts = opinions.filter((each) => each.health !== "ok"); // an isolated node suspects all others, so one is not enough
    const health = doubts.some((each) => each.health === "fail") ? "declared failed" : doubts.length > opinions.length / 2 && "suspected";
    return { node, state, known: state ?? opinions[0], health, hue: `hue-${index % HUES}` };
  });
}

const ownersOf = (status) => membersOf(status).filter(({ known }) => known?.slots.length);

export function summary(status) {
  return status.nodes.some(({ state }) => state === "ok") ? several(ownersOf(status).length, "master") : "the cluster is down";
}

export function warning(status) {
  const down = membersOf(status).filter(({ state }) => state?.state === "fail").map(({ node }) => node.name);
  if (down.length === status.nodes.length) return "All nodes answer CLUSTERDOWN, until each slot has a master and most masters reach each other.";
  return down.length > 0 && `The answer is CLUSTERDOWN at ${down.join(", ")}.`;
}

export function roleOf(node, status) {
  const role = stateOf(node, status)?.role ?? "no answer";
  return { role, leads: role === "master" };
}

export function draw(status) {
  const members = membersOf(status), masterOf = ({ known }) => members.find((other) => known?.master && other.known?.id === known.master);

  // Each master has a column, in the order of the slots.  Its replicas stand under it.
  const firstSlot = ({ known }) => known?.slots[0]?.[0] ?? SLOTS;
  const masters = members.filter((each) => !masterOf(each) || masterOf(masterOf(each))).sort((one, other) => firstSlot(one) - firstSlot(other));
  const width = BAR / masters.length;
  masters.forEach((master, column) => {
    Object.assign(master, { x: LEFT + column * width + Math.max(24, width / 2 - 70), y: MASTERS_Y });
    const replicas = members.filter((each) => masterOf(each) === master && !masters.includes(each));
    replicas.forEach((each, index) => Object.assign(each, { x: master.x + (index * width) / replicas.length / 1.4, y: REPLICAS_Y, master }));
  });

  return [
    caption(LEFT, 18, BAR, "Slots 0 to 16,383", "If two masters claim a slot, the one with the higher epoch has it."),
    box(LEFT, 36, BAR, 30, "track", 0),
    masters.filter(({ known }) => known).toSorted((one, other) => one.known.epoch - other.known.epoch).map(slots),
    members.flatMap((member) => moves(member, members)).slice(0, 1),
    members.filter(({ master }) => master).map(stream),
    members.map((member) => at(member.x + 25, member.y, { key: `about ${member.node.name}` }, details(member))),
    members.map(({ node, x, y, hue, master }) => drawNode(node, x, y, { ...roleOf(node, status), hue: master?.hue ?? hue, side: "right" })),
  ];
}

/** Draw the ranges of a master.  They are pale if it does not answer. */
function slots({ node, state, known, hue }) {
  return h("g", { key: node.name, class: hue, "data-owner": node.name }, known.slots.map(([first, last]) => {
    const width = xOf(last + 1) - xOf(first), text = width > 190 ? `${node.name}: ${count(first)} to ${count(last)}` : node.name;
    return [
      box(xOf(first), 36, Math.max(3, width - 1), 30, state ? "slots" : "slots away", 0),
      width > 56 && label(xOf(first) + width / 2, 55, text, state ? "small bold middle inverse" : "small bold middle"),
    ];
  }));
}

/** Mark each slot that a master is handing over. */
function moves({ node, state }, members) {
  return Object.entries(state?.migrating ?? {}).map(([slot, id]) => {
    const target = members.find(({ known }) => known?.id === id)?.node.name ?? "another node", x = xOf(Number(slot));
    const [shift, anchor] = x > BAR / 2 ? [-10, "end"] : [10, ""];
    return h("g", { key: "move" },
      h("path.warn", { d: `M${x} 68l6 10h-12z` }),
      label(x + shift, 82, `slot ${count(Number(slot))} moves from ${node.name} to ${target}`, `small bold warn ${anchor}`));
  });
}

function details({ state, known, health }) {
  const lines = [
    known?.role === "master" && [`${several(slotsIn(known.slots), "slot")}, epoch ${known.epoch}`, "small soft"],
    state && [several(state.keys, "key"), "small soft"],
    state?.connected === false && ["no link to its master", "small bold warn"],
    health && [health, "small bold bad"],
  ];
  return lines.filter(Boolean).map(([text, style], index) => label(0, 26 + 14 * index, text, style));
}

function stream({ node, state, x, y, master }) {
  const open = state?.connected && master.state && node.side === master.node.side;
  const d = `M${master.x} ${master.y}C${master.x} ${y - 20} ${x} ${y - 50} ${x} ${y}`;
  return h("path.wire", { key: node.name, d, class: open ? "stream" : "detour", style: open ? "stroke-width: 5" : null });
}

export function experiments(status) {
  const master = status && ownersOf(status).find(({ state }) => state)?.node.name;
  return [
    {
      title: "Kill a master",
      expect: "The other masters declare it failed, and vote for its replica, which takes over its slots. After “Restore all”, the old master becomes a replica.",
      chapter: "learn/4-dynamo.md#slots-or-a-ring",
      action: { do: "kill", name: master },
      nodesMin: { "redis-cluster": 6 },
    },
  ];
}
