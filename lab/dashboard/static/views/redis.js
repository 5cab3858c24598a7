// Redis: commands change the data in memory, and each write is appended to a file from which a restart reads it again.

import { count } from "../dom.js";
import { nodesOf, perSecond } from "../lab.js";
import { drawNode } from "../nodes.js";
import { at, box, countedFigure, figure, label, several, wire } from "../shapes.js";
import { flowTo } from "../traffic.js";

export const title = "Redis";
export const idea = "The data lives in memory. An append-only file restores it after a crash.";

function size(bytes) {
  return bytes < 1e6 ? `${count(bytes / 1e3)} kB` : `${(bytes / 1e6).toFixed(1)} MB`;
}

export function summary(status) {
  return `${several(status.keys, "key")} · ${size(status.memory_bytes)}`;
}

export function draw(status) {
  const [node] = nodesOf("redis"), flow = flowTo("redis"), reads = status.hits + status.misses;
  return [
    wire([60, 165], [300, 165], flow),
    figure(60, 120, count(perSecond("redis", (each) => each.commands)), "commands / s"),
    countedFigure(60, 208, status.clients, "connection"),
    wire([300, 165], [480, 92], flow),
    wire([300, 165], [480, 238], flow),
    at(480, 32, { key: "memory" },
      box(0, 0, 400, 120, "wash", 8),
      label(20, 28, "In memory", "bold"), label(380, 28, "gone after a crash", "small soft end"),
      countedFigure(20, 76, status.keys, "key"),
      figure(140, 76, size(status.memory_bytes), "used"),
      figure(270, 76, reads ? `${Math.round((100 * status.hits) / reads)}%` : "–", "of reads find a key")),
    at(480, 178, { key: "disk" },
      box(0, 0, 400, 120, "panel", 8),
      label(20, 28, "On disk", "bold"), label(380, 28, "read again at each start", "small soft end"),
      figure(20, 76, status.aof_bytes === null ? "off" : size(status.aof_bytes), "append-only file"),
      figure(140, 76, `${count(status.uptime_s)} s`, "since the last start")),
    drawNode(node, 300, 165),
  ];
}

export function experiments() {
  return [
    {
      title: "Crash Redis",
      expect: "Its clients fail. After “Restore all”, it reads its file again, and “Check” finds that nothing is lost, if the append-only file is on.",
      chapter: "learn/1-redis.md#a-crash-the-aof",
      action: { do: "kill", name: "redis" },
    },
    {
      title: "Freeze Redis",
      expect: "Clients time out, and retry their writes. After “Restore all”, Redis executes every attempt, so writes are duplicated.",
      chapter: "learn/2-ratelimit.md#retries-sent-twice-executed-once",
      action: { do: "pause", name: "redis" },
    },
  ];
}
