// Redis with sentinels: the master streams its writes to the replicas, and each sentinel points at the master that it names.

import { count, h } from "../dom.js";
import { lab, nodesOf } from "../lab.js";
import { drawNode } from "../nodes.js";
import { at, caption, figure, label, several } from "../shapes.js";

export const title = "Sentinel";
export const idea = "If two sentinels find the master dead, one of them promotes a replica.";
export const offer = "Three sentinels watch a Redis master, and promote one of two replicas if it dies.";

const SERVERS = 3; // the other nodes are sentinels
const OPINIONS = { ok: "hears its master", sdown: "suspects its master", odown: "knows that a quorum agrees" };

const stateOf = (node, status) => status.nodes.find((each) => each.address === node.address);
const mastersOf = (status) => nodesOf("redis-ha").filter((node) => stateOf(node, status)?.role === "master");

export function summary(status) {
  const masters = mastersOf(status);
  if (!masters.length) return "no master answers";
  return masters.length === 1 ? `${masters[0].name} is the master` : several(masters.length, "master");
}

export function warning(status) {
  const sentinels = nodesOf("redis-ha").slice(SERVERS), answering = sentinels.filter((node) => stateOf(node, status));
  if (answering.length <= sentinels.length / 2) return "No majority of the sentinels answers, and only a majority can promote a replica.";
  return mastersOf(status).length > 1 && "Two servers call themselves the master. One of them will drop its writes.";
}

export function roleOf(node, status) {
  const role = stateOf(node, status)?.role ?? "no answer";
  return { role, leads: role === "master" };
}

export function draw(status) {
  const nodes = nodesOf("redis-ha").map((node, index) => ({
    node, state: stateOf(node, status), x: 110 + (index % SERVERS) * 290, y: index < SERVERS ? 100 : 266,
  }));
  const masterOf = ({ state }) => nodes.find(({ node }) => node.address === state?.master);
  return [
    caption(16, 18, 908, "Servers above, sentinels below", "Thick lines carry the writes. Thin lines show whom each sentinel calls the master."),
    nodes.filter(masterOf).map((each) => (each.state.role === "replica" ? stream : pointer)(each, masterOf(each))),
    nodes.map(({ node, state, x, y }) => state && at(x + 25, y, { key: `about ${node.name}` }, details(node, state))),
    nodes.map(({ node, x, y }) => drawNode(node, x, y, { ...roleOf(node, status), side: "right" })),
  ];
}

/** Draw the offset of a server, or the opinion and the last vote of a sentinel. */
function details(node, { role, offset, connected, opinion }) {
  if (role !== "sentinel") return figure(0, 40, count(offset), connected === false ? "bytes, link down" : `bytes as ${role}`, "outlined");
  const vote = lab.events.findLast((event) => event.node === node.name && event.kind === "voted");
  return [
    label(0, 26, OPINIONS[opinion], opinion === "ok" ? "small soft" : "small bold warn"),
    vote && label(0, 41, vote.text.replace(/^.*? votes /, "voted "), "small accent", 44),
  ];
}

function stream(replica, master) {
  const top = master.y - 30 - Math.abs(replica.x - master.x) / 10, open = replica.state.connected && replica.node.side === master.node.side;
  const d = `M${master.x} ${master.y}C${master.x} ${top} ${replica.x} ${top} ${replica.x} ${replica.y}`;
  return h("path.wire", { key: replica.node.name, d, class: open ? "stream" : "detour", style: open ? "stroke-width: 5" : null });
}

function pointer(sentinel, master) {
  const middle = (sentinel.y + master.y) / 2 + 20;
  const d = `M${sentinel.x} ${sentinel.y}C${sentinel.x} ${middle} ${master.x} ${middle + 10} ${master.x} ${master.y}`;
  return h("path.wire", { key: sentinel.node.name, d, class: sentinel.state.opinion !== "ok" && "detour" });
}

/**
 * Return the server that most of the answering sentinels name, or else the only master if no sentinel answers.
 * A server's own word is not enough: an old master that returns calls itself the master until a sentinel demotes it.
 */
function agreedMasterOf(status) {
  const sentinels = status.nodes.filter(({ role }) => role === "sentinel");
  const masters = mastersOf(status);
  if (!sentinels.length) return masters.length === 1 ? masters[0] : undefined;
  const votesFor = (node) => sentinels.filter(({ master }) => master === node.address).length;
  return nodesOf("redis-ha").find((node) => votesFor(node) > sentinels.length / 2);
}

export function experiments(status) {
  const master = status && agreedMasterOf(status)?.name;
  return [
    {
      title: "Kill the master",
      expect: "The sentinels agree that it is dead, vote, and promote a replica. After “Restore all”, the old master becomes a replica.",
      chapter: "learn/1-redis.md#a-network-partition-sentinel",
      action: { do: "kill", name: master },
    },
  ];
}
