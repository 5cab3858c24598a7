// A cluster of RabbitMQ: a column for each node and a row for each queue.  A column shows only what that node says itself.

import { count } from "../dom.js";
import { nodesOf } from "../lab.js";
import { drawNode } from "../nodes.js";
import { at, box, label, partOf, several } from "../shapes.js";
import { keyOf, slots } from "./rabbit.js";

export const title = "Quorum queues";
export const idea = "A message is confirmed when a majority of the nodes has it.";
export const offer = "A cluster of three RabbitMQ nodes replicates its queues with Raft, so one node may die.";

const GRID = { left: 168, right: 932, top: 76, bottom: 302 };
const DRAWN = 5; // queues

/** Return the name of the leader.  For a moment, a former leader that is cut off can claim that role too. */
function leaderOf(status) {
  return nodesOf("rabbit-cluster").find((node) => !node.cut && roleOf(node, status).leads)?.name;
}

/** Return how many queues there are, or null if no node tells.  A node without a majority lists nothing. */
function totalOf(status) {
  const serving = Object.values(status).filter((view) => view.serving);
  return serving.length ? Math.max(...serving.map((view) => view.totals.queues)) : null;
}

/** The queues that were drawn last.  Their rows stay while no node tells of them. */
let lastQueues = [];

export function warning(status) {
  return totalOf(status) === null && "No node has a majority, so none serves clients or tells what its queues hold.";
}

export function summary(status) {
  const leader = leaderOf(status);
  if (totalOf(status) === null) return "no majority";
  return `${several(totalOf(status), "queue")} · ${leader ? `${leader} leads` : "no leader"}`;
}

export function roleOf(node, status) {
  const view = status[node.name], leads = view?.leader === node.name;
  return { leads, role: !view ? "no answer" : leads ? "leader" : view.leader ? "follower" : "knows no leader" };
}

export function draw(status) {
  const nodes = nodesOf("rabbit-cluster"), total = totalOf(status);
  const queues = (lastQueues = total === null ? lastQueues : fullest(status));
  const width = (GRID.right - GRID.left) / nodes.length, height = Math.min(56, (GRID.bottom - GRID.top) / queues.length);
  const left = (node) => GRID.left + nodes.indexOf(node) * width;
  return [
    nodes.map((node) => [
      box(left(node), 4, width - 8, queues.length ? GRID.bottom : 72, "panel", 8),
      drawNode(node, left(node) + 26, 30, { ...roleOf(node, status), side: "right" }),
      status[node.name] && opinion(status[node.name], left(node) + 11),
    ]),
    queues.map(([key, queue], row) => at(0, GRID.top + (row + 0.5) * height, { key },
      label(16, -2, queue.name, "bold", 18),
      label(16, 12, total === null || queue.state === "down" ? queue.type : `${queue.type} · ${several(queue.consumers, "consumer")}`, "small soft", 26),
      nodes.filter((node) => queue.type === "quorum" || queue.node === node.name).map((node) =>
        at(left(node) + 11, 0, { key: node.name, "data-copy": `${queue.name} ${node.name}` }, copy(key, status[node.name], width - 30))))),
    queues.length > 0 ? [
      label(16, 323, total === null ? "as last seen" : partOf(queues.length, total, "queue"), "small soft"),
      label(GRID.right - 8, 323, "Each node is a member of every quorum queue. A classic queue is on its home node alone.", "small soft end"),
    ] : label((GRID.left + GRID.right) / 2, 170, total === null ? "The queues are unknown." : "No queue yet. “Start traffic” creates some.", "soft middle"),
  ];
}

/** Return the fullest queues that any node has named, each with its key.  Their order depends only on type and name. */
function fullest(status) {
  const size = (queue) => queue.ready + queue.unacked, rank = ([key, queue]) => `${queue.type !== "quorum"} ${key}`;
  const all = Object.values(status).flatMap((view) => view.queues).toSorted((one, other) => size(one) - size(other));
  const byKey = new Map(all.map((queue) => [keyOf(queue.vhost, queue.name), queue])); // the fullest copy stays
  const chosen = [...byKey].toSorted(([, one], [, other]) => size(other) - size(one)).slice(0, DRAWN);
  return chosen.toSorted((one, other) => rank(one).localeCompare(rank(other)));
}

/** Say whether a node serves clients, and which nodes it believes to be online. */
function opinion({ serving, alarms, nodes }, x) {
  const down = nodes.filter((node) => !node.online).map((node) => node.name);
  const problem = !serving ? "paused: admits no client" : alarms.length ? `alarm: ${alarms}` : down.length > 0 && `down: ${down.join(", ")}`;
  return label(x, 66, problem || "all nodes are online", problem ? "small bold warn" : "small soft", 26);
}

/** Draw the messages that one node has of a queue. */
function copy(key, view, width) {
  const queue = view?.queues.find((each) => keyOf(each.vhost, each.name) === key);
  if (!queue || queue.state === "down") return [label(0, -5, "unknown", "small soft"), box(0, 1, width, 13, "hollow", 2)];
  return [label(0, -5, `${count(queue.ready)} ready · ${count(queue.unacked)} unacked`, "small soft"), slots(0, 1, width, queue)];
}

export function experiments(status) {
  const leader = status && leaderOf(status);
  const followers = nodesOf("rabbit-cluster").map((node) => node.name).filter((name) => name !== leader);
  return [
    {
      title: "Kill the leader",
      expect: "Publishers fail for a moment, and then a follower leads. Nothing is lost.",
      chapter: "learn/6-raft.md#quorum-queues-a-queue-on-raft",
      action: { do: "kill", name: leader },
    },
    {
      title: "Isolate the leader",
      expect: "The others elect a leader, and the old one soon admits no client. After “Restore all”, it follows.",
      chapter: "learn/6-raft.md#a-network-partition",
      action: { do: "cut", name: leader },
    },
    {
      title: "Kill all followers",
      expect: "The last node has no majority, so it stops serving. After “Restore all”, “Check” finds the confirmed messages.",
      chapter: "learn/6-raft.md#a-network-partition",
      action: { do: "kill", name: leader && followers.join(" ") },
    },
  ];
}
