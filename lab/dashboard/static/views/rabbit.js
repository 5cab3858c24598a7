// RabbitMQ: exchanges on the left, queues on the right, and between them the bindings.  Dead letters go back to an exchange.

import { count, h } from "../dom.js";
import { lab, nodesOf, perSecond } from "../lab.js";
import { drawNode } from "../nodes.js";
import { at, box, caption, figure, label, partOf, several, wire } from "../shapes.js";

export const title = "RabbitMQ";
export const idea = "An exchange copies each message to the queues whose bindings match.";

const DRAWN = 5; // exchanges, and queues
const EXCHANGES = { x: 160, width: 180 };
const QUEUES = { x: 530, width: 280 };
const SLOTS = 24;

export const keyOf = (vhost, name) => JSON.stringify([vhost, name]);

export function summary({ totals }) {
  return `${several(totals.queues, "queue")} · ${count(totals.ready)} ready`;
}

export function draw(status) {
  const round = lab.traffic?.round, isRound = round?.running && round.server === "rabbit";
  const own = (list) => list.filter(({ vhost }) => !isRound || vhost === round.data);
  const { exchanges, queues, bindings } = chosen({ ...status, exchanges: own(status.exchanges), queues: own(status.queues) });
  const { totals } = status;
  return [
    drawNode(nodesOf("rabbit")[0], 36, 30, { side: "right", role: status.alarms.length ? `alarm: ${status.alarms}` : "" }),
    figure(20, 104, count(perSecond("rabbit", (each) => each.totals.published)), "published / s"),
    figure(20, 164, count(totals.ready), "ready"),
    figure(20, 224, count(totals.unacked), "unacknowledged"),
    figure(20, 284, count(totals.dead_lettered), "dead-lettered"),
    caption(EXCHANGES.x, 18, EXCHANGES.width, partOf(exchanges.size, totals.exchanges, "exchange")),
    caption(EXCHANGES.x + EXCHANGES.width + 16, 18, 158, several(totals.bindings, "binding")),
    caption(QUEUES.x, 18, 394, partOf(queues.size, totals.queues, "queue"), isRound ? "those of the round" : queues.size < totals.queues ? "the fullest" : ""),
    [...queues].map(([key, queue]) => [
      deadLetters(queue, exchanges.get(keyOf(queue.vhost, queue.dead_letter_exchange))),
      bindingsOf(queue, bindings.filter((each) => keyOf(each.vhost, each.destination) === key), exchanges),
    ]),
    [...exchanges].map(([key, each]) => exchange(key, each)),
    [...queues].map(([key, each]) => queue(key, each)),
    !queues.size && label(557, 170, "No queue yet. “Start traffic” creates some.", "soft middle"),
  ];
}

/** Choose the fullest queues and the exchanges that lead to them, in an order in which few bindings cross. */
function chosen(status) {
  const first = (list, rank) => list.toSorted((one, other) => rank(one) - rank(other)).slice(0, DRAWN);
  const fullest = first(status.queues, (queue) => -queue.ready - queue.unacked);
  const drawn = new Set(fullest.map((queue) => keyOf(queue.vhost, queue.name)));
  const bindings = status.bindings.filter((each) => each.destination_type === "queue" && drawn.has(keyOf(each.vhost, each.destination)));
  const leaving = ({ vhost, name }) => bindings.filter((each) => each.vhost === vhost && each.source === name);
  const exchanges = first(status.exchanges, (exchange) => -leaving(exchange).length);
  const sourceOf = (queue) => exchanges.findIndex((exchange) =>
    exchange.vhost === queue.vhost && leaving(exchange).some((each) => each.destination === queue.name));
  const queues = first(status.queues.filter((queue) => fullest.includes(queue)), sourceOf);
  return { exchanges: placed(exchanges), queues: placed(queues), bindings };
}

/** Spread exchanges or queues over the height of the picture.  Return them by their keys, each with its `y`. */
function placed(list) {
  const step = Math.min(150, 290 / list.length);
  const y = (index) => 176 + (index - (list.length - 1) / 2) * step;
  return new Map(list.map((each, index) => [keyOf(each.vhost, each.name), { ...each, y: y(index) }]));
}

function exchange(key, { vhost, name, type, y }) {
  const { x, width } = EXCHANGES;
  return at(x, y, { key },
    h("path.chip", { d: `M0 0l12 -21H${width - 12}l12 21l-12 21H12z` }),
    label(width / 2, -2, name, "bold middle", 18),
    label(width / 2, 12, vhost === "/" ? type : `${type} in ${vhost}`, "small soft middle", 26));
}

/** Draw messages as slots that fill from the head of a queue: first the unacknowledged ones, then the ready ones. */
export function slots(x, y, width, { ready, unacked }) {
  const slot = width / SLOTS, each = Math.max(1, (ready + unacked) / SLOTS); // messages in a slot
  const fill = (index) => (index * each < unacked ? "half" : index * each < ready + unacked ? "accent" : "track");
  return Array.from({ length: SLOTS }, (_, index) => box(x + width + 1 - (index + 1) * slot, y, slot - 2, 13, fill(index), 2));
}

function queue(key, { vhost, name, ready, unacked, consumers, dead_lettered, y }) {
  const { x, width } = QUEUES;
  return at(x, y, { key },
    box(0, -23, width, 46, "chip", 6),
    h("title", {}, `${name} in ${vhost}`),
    label(10, -5, name, "bold", 16),
    label(width - 10, -5, `${count(ready)} ready · ${count(unacked)} unacked`, "small soft end"),
    slots(10, 3, width - 20, { ready, unacked }),
    label(width + 12, dead_lettered ? -3 : 4, consumers ? several(consumers, "consumer") : "no consumer", consumers ? "small" : "small soft"),
    dead_lettered > 0 && label(width + 12, 11, several(dead_lettered, "dead letter"), "small warn"));
}

function bindingsOf(queue, bindings, exchanges) {
  const sources = new Set(bindings.map((each) => exchanges.get(keyOf(each.vhost, each.source))).filter(Boolean));
  return h("g.bindings", {},
    [...sources].map((source) => wire([EXCHANGES.x + EXCHANGES.width, source.y], [QUEUES.x - 80, queue.y], "strong")),
    sources.size > 0 && wire([QUEUES.x - 80, queue.y], [QUEUES.x, queue.y], "strong"),
    label(QUEUES.x - 8, queue.y - 7, bindings.map((each) => each.routing_key).filter(Boolean).join(", "), "mono end outlined", 18));
}

/** Draw the way of a queue's dead letters back to an exchange.  It stays between the two columns, so it passes no other exchange. */
function deadLetters(queue, exchange) {
  if (!exchange) return null;
  const start = queue.y + 14;
  const x = EXCHANGES.x + EXCHANGES.width - 6;
  const y = start < exchange.y ? exchange.y - 14 : exchange.y + 14; // the bindings leave in the middle
  const bend = x + 70;
  return h("g.dead-letters", {},
    h("path.wire.detour", { d: `M${QUEUES.x} ${start}h-80C${bend} ${start} ${bend} ${y} ${x + 20} ${y}h-14` }),
    h("path.warn", { d: `M${x} ${y}l7 -4v8z` }));
}

export function experiments() {
  return [
    {
      title: "Crash the broker",
      expect: "After “Restore all”, “Check” finds the confirmed messages. Those that the consumer had not finished are redelivered.",
      chapter: "learn/5-rabbit.md#the-broker-crashes-publisher-confirms",
      action: { do: "kill", name: "rabbit" },
    },
  ];
}
