// Kafka: a column for each broker and a row for each partition.  Where they cross is a replica, drawn as the end of its log.

import { SLOW_MS, commandButton } from "../buttons.js";
import { count, h } from "../dom.js";
import { ask, lab, nodesOf } from "../lab.js";
import { drawNode } from "../nodes.js";
import { at, box, caption, explainedLabel, label, partOf, several } from "../shapes.js";

export const title = "Kafka";
export const idea = "A record is committed when every in-sync replica has it.";

const GRID = { left: 128, right: 672, bottom: 302 };
const SIDE = { x: 696, width: 228 };
const RECORDS_IN_VIEW = 20; // of each log, unless a replica is further behind
const GROUPS_DRAWN = 3;
const WIDE_COLUMNS_MAX = 3; // more columns have no room for two labels side by side
const BROKERS = [1, 2, 3, 4, 5]; // that a lab can have

/** The style of the text and of the bar, for each role of a replica. */
const STYLES = {
  leader: ["bold accent", "accent"],
  "in sync": ["soft", "half"],
  "out of sync": ["bold warn", "hollow"],
  "no answer": ["bold bad", "hollow"],
  copying: ["bold good", "good"],
  leaving: ["soft", "half old"],
};

const idOf = (node) => Number(node.name.split("-").at(-1));
const nameOf = (id) => (id ? `kafka-${id}` : "");

/** The last log end that each drawn replica has told.  It is shown as old while its broker does not answer. */
let lastEnds = new Map();

const isNarrow = () => nodesOf("kafka").length > WIDE_COLUMNS_MAX;
const answers = (status, id) => status.brokers.some((broker) => broker.id === id && broker.answers);

export function warning({ controller }) {
  return !controller && "No controller is active, so no leader can be elected.";
}

export function summary({ totals, controller }) {
  if (!controller) return "no controller";
  const problem = totals.leaderless ? `${count(totals.leaderless)} without a leader`
    : totals.moving ? `${count(totals.moving)} moving`
    : totals.under_replicated ? `${count(totals.under_replicated)} under-replicated` : several(totals.groups, "group");
  return `${several(totals.partitions, "partition")} · ${problem}`;
}

/** Beside numbered partitions, "leads 2" would be read as partition 2.  So the grid asks for a role without the count. */
export function roleOf(node, status, { withCount = true } = {}) {
  const broker = status.brokers.find((each) => each.id === idOf(node));
  const leads = status.controller?.id === idOf(node);
  const problem = !broker?.answers ? "no answer" : broker.fenced ? "fenced" : "";
  const role = problem || (withCount ? `leads ${count(broker.leads)}` : "");
  return { leads, role: !leads ? role : role && !isNarrow() ? `controller, ${role}` : "controller" };
}

export function controls({ topics, topic, totals }) {
  const name = nameOf(BROKERS.find((id) => !nodesOf("kafka").some((node) => idOf(node) === id)));
  return [
    topics.length > 0 && h("label", {}, "topic",
      h("select", { onchange: (event) => ask(event.target.value) },
        topics.map(({ name }) => h("option", { key: name, selected: name === topic ? "" : null }, name)),
        topics.length < totals.topics && h("option", { disabled: "" }, partOf(topics.length, totals.topics, "topic")))),
    commandButton("Add a broker", { do: "start", name: name || "NODE" }, Boolean(name)),
  ];
}

export function draw(status) {
  const nodes = nodesOf("kafka"), { partitions } = status;
  const width = (GRID.right - GRID.left) / nodes.length;
  const head = isNarrow() ? { x: (width - 8) / 2, y: 25, side: "below", bottom: 78 } : { x: 26, y: 30, side: "right", bottom: 54 };
  const height = Math.min(82, (GRID.bottom - head.bottom) / partitions.length);
  const left = (node) => GRID.left + nodes.indexOf(node) * width;
  const total = status.topics.find(({ name }) => name === status.topic)?.partitions ?? 0;
  const remembered = lastEnds;
  if (partitions.length) lastEnds = new Map();
  return [
    nodes.map((node) => box(left(node), 4, width - 8, partitions.length ? GRID.bottom : head.bottom - 2, "panel", 8)),
    nodes.map((node) => drawNode(node, left(node) + head.x, head.y, { ...roleOf(node, status, { withCount: false }), side: head.side })),
    partitions.map((partition, row) => at(0, head.bottom + (row + 0.5) * height, { key: `${partition.topic} ${partition.index}` },
      label(16, -2, `Partition ${partition.index}`, "bold"),
      partition.leader === null ? label(16, 12, "no leader", "small bold bad")
        : !answers(status, partition.leader) ? label(16, 12, "leader is silent", "small bold bad")
        : explainedLabel(16, 12, `watermark ${count(partition.high_watermark)}`, "small soft"),
      height > 60 && explainedLabel(16, 26, `leader epoch ${partition.leader_epoch}`, "small soft"),
      replicas(status, partition, remembered).map((each) => replica(each, left(each.node) + 11, width - 30, height > 60)))),
    !status.totals.topics && label((GRID.left + GRID.right) / 2, 170, "No topic yet. “Start traffic” creates one.", "soft middle"),
    partitions.length > 0 && legend(partOf(partitions.length, total, "partition"), emptyBrokerOf(status)),
    groups(status),
    records(status),
  ];
}

/** Return what is known of each replica of a partition.  All are drawn to one scale, which shows the shortest log too. */
function replicas(status, partition, remembered) {
  const found = partition.replicas.map((id, index) => {
    const key = `${partition.topic} ${partition.index} ${id}`, told = partition.log_ends[index];
    const end = told ?? remembered.get(key) ?? null;
    lastEnds.set(key, end);
    const node = nodesOf("kafka").find((each) => idOf(each) === id);
    // The metadata names a dead broker as the leader or as in sync until a controller changes that.
    const isSilent = node?.state !== "running" || !answers(status, id);
    const role = isSilent && partition.isr.includes(id) ? "no answer"
      : id === partition.leader ? "leader"
      : partition.isr.includes(id) ? (partition.removing.includes(id) ? "leaving" : "in sync")
      : partition.adding.includes(id) && told !== null ? "copying" : "out of sync";
    return { node, role, end, old: told === null, partition };
  });
  const ends = found.map(({ end }) => end).filter((end) => end !== null), longest = Math.max(0, ...ends);
  const shortest = partition.adding.length ? 0 : Math.min(longest, ...ends); // during a move, whole logs are drawn
  const span = Math.max(RECORDS_IN_VIEW, (partition.adding.length ? 1.2 : 1.5) * (longest - shortest));
  const start = Math.max(0, longest - 0.85 * span); // the rest is room for the next records
  const share = (offset) => Math.max(0, Math.min(1, (offset - start) / span));
  return found.filter(({ node }) => node).map((each) => ({ ...each, share, behind: longest - each.end }));
}

function replica({ node, role, end, old, behind, share, partition }, x, width, roomy) {
  const [text, fill] = STYLES[role];
  const height = roomy ? 18 : 12, watermark = partition.high_watermark;
  const offset = end === null ? "?" : old ? `was ${count(end)}` : count(end);
  const logEnd = !isNarrow() ? label(width, -6, offset, "small soft end")
    : roomy ? label(width, height + 19, offset, "small soft end")
    : label(3, height - 2, offset, "small outlined"); // only the bar itself has room left
  return at(x, roomy ? -2 : 2, { key: node.name, "data-replica": `${node.name} ${role}` },
    h("title", {}, `${role} in epoch ${partition.leader_epoch}, ${several(behind, "record")} behind`),
    explainedLabel(0, -6, role, `small ${text}`),
    box(0, 0, width, height, end === null ? "hollow" : "track", 2),
    box(0, 0, width * share(end), height, [fill, old && fill !== "hollow" && "old"].filter(Boolean).join(" "), 2),
    fill !== "hollow" && h("line.records", { x2: width, y1: height / 2, y2: height / 2, pathLength: RECORDS_IN_VIEW, "stroke-width": height }),
    watermark !== null && end !== null && at(width * share(watermark), height, { key: "watermark" }, watermarkSign()),
    h("g.log-end", {}, logEnd));
}

function watermarkSign() {
  return h("path.watermark", { d: "M0 1l4 6h-8z" });
}

/** Return a broker without any replica, if another one can spare some.  Only a healthy cluster has `replica_counts`. */
function emptyBrokerOf({ brokers, replica_counts: counts = {} }) {
  const canSpare = Object.values(counts).some((replicas) => replicas > 1);
  return canSpare && brokers.find(({ id, answers, fenced }) => answers && !fenced && !counts[id]);
}

/** Return the command that balances the replicas.  A client has no `--data`, so it gets the address of a lab that it would not find. */
function rebalanceCommand({ address }) {
  const { program, where } = lab.hello;
  return `${program} kafka rebalance --execute${where && ` --address ${address}`}`;
}

function legend(shown, emptyBroker) {
  return at(0, 323, { key: "legend" },
    label(16, 0, shown, "small soft"),
    emptyBroker ? label(GRID.left + 24, 0, `To give ${nameOf(emptyBroker.id)} partitions: ${rebalanceCommand(emptyBroker)}`, "small bold", 120) : [
      label(GRID.right - 262, 0, "A bar is the end of a log.", "small soft end"),
      at(GRID.right - 244, -8, {}, watermarkSign()),
      explainedLabel(GRID.right - 236, 0, "Consumers read to the high watermark.", "small soft"),
    ]);
}

function groups({ groups, totals, brokers }) {
  const shown = groups.toSorted((one, other) => other.lag - one.lag).slice(0, GROUPS_DRAWN);
  const isKnown = !totals.groups && brokers.every((broker) => broker.answers && !broker.fenced);
  return at(SIDE.x, 18, { key: "groups" },
    caption(0, 0, SIDE.width, shown.length < totals.groups ? partOf(shown.length, totals.groups, "consumer group") : "Consumer groups", "lag"),
    !shown.length && label(0, 26, isKnown ? "No group yet." : "Unknown: not every broker can tell.", "small soft"),
    shown.map((group, row) => at(0, 25 + row * 33, { key: group.name },
      label(0, 0, group.name, "mono", 24),
      label(0, 13, `${group.state} · ${several(group.members, "member")}`, "small soft"),
      label(SIDE.width, 7, count(group.lag), "bold end"))));
}

function whyNoRecords({ records, partitions, totals }) {
  if (totals.topics && !records) return "Loading …"; // this reading was made for the first view, which needs no records
  const watermarks = partitions.map((partition) => partition.high_watermark);
  if (watermarks.includes(null)) return "Unknown: not every leader answers.";
  return watermarks.some((watermark) => watermark > 0) ? "Deleted, or not readable now." : "No record yet.";
}

function records(status) {
  const list = status.records ?? [];
  return at(SIDE.x, 152, { key: "records" },
    caption(0, 0, SIDE.width, "Last records", "partition:offset"),
    !list.length && label(0, 26, whyNoRecords(status), "small soft"),
    list.toReversed().map((record, row) => h("g", {},
      label(0, 25 + row * 18, [record.key, record.value ?? "null"].filter((part) => part !== null).join(" "), "mono", 23),
      label(SIDE.width, 25 + row * 18, `${record.partition}:${record.offset}`, "mono soft end"))));
}

export function experiments(status) {
  return [
    {
      title: "Kill the leader of partition 0",
      expect: "Writes fail until the controller fences the broker. Then an in-sync replica leads in a new epoch, and nothing is lost.",
      chapter: "learn/7-kafka.md#the-leader-dies-the-controller-elects-another",
      action: { do: "kill", name: nameOf(status?.partitions[0]?.leader) },
      nodesMin: { kafka: 3 },
    },
    {
      title: "Freeze the controller",
      expect: "The others elect a new controller with Raft, which then fences the frozen broker.",
      chapter: "learn/7-kafka.md#the-controller-dies-raft",
      action: { do: "pause", name: nameOf(status?.controller?.id) },
      nodesMin: { kafka: 3 },
    },
    {
      title: "Slow a broker down",
      expect: "It stays in sync, so each write waits for it. Fewer writes are acknowledged each second.",
      chapter: "learn/7-kafka.md#a-slow-follower-the-isr",
      action: { do: "slow", name: "kafka-2", delay_ms: SLOW_MS },
      nodesMin: { kafka: 2 },
    },
  ];
}
