// The rate limiter: requests part into the allowed and the denied.  The counts behind that decision are kept in Redis.

import { count } from "../dom.js";
import { nodesOf, perSecond } from "../lab.js";
import { drawNode } from "../nodes.js";
import { at, caption, figure, label, meter, partOf, wire } from "../shapes.js";

export const title = "Rate limiter";
export const idea = "Each request is counted in Redis, and then allowed or denied.";
export const needs = ["redis"];

const GATE = { x: 220, y: 120 };
const STREAM_WIDTH = 27;

/** Return whether a store that has failed may answer again.  The limiter learns that only from its next request. */
const mayBeBack = (store) => store.kind === "redis" && nodesOf("redis")[0]?.state === "running";

export function summary(status) {
  if (status.store.answers) return `${count(status.allowed)} allowed · ${count(status.denied)} denied`;
  return mayBeBack(status.store) ? "last request: no store" : "its store does not answer";
}

export function draw(status) {
  const [allowed, denied] = ["allowed", "denied"].map((verdict) => perSecond("ratelimit", (each) => each[verdict]));
  const total = allowed + denied, width = (rate) => (STREAM_WIDTH * rate) / total || null;
  const { policies } = status, [redis] = nodesOf("redis");
  // The limiter learns only from a request that its store is gone.
  const store = { ...status.store, answers: status.store.answers && (status.store.kind !== "redis" || redis?.state !== "stopped") };
  const outage = mayBeBack(store) ? "no answer to the last request" : "the store does not answer";
  return [
    wire([16, GATE.y], [GATE.x, GATE.y], total ? "stream" : "", width(total)),
    figure(16, GATE.y - 48, count(total), "requests / s"),
    wire([GATE.x, GATE.y - width(denied) / 2], [450, 64], allowed ? "stream" : "", width(allowed)),
    wire([GATE.x, GATE.y + width(allowed) / 2], [450, 176], denied ? "stream denied" : "", width(denied)),
    figure(464, 64, count(allowed), "allowed / s, with 200"),
    figure(464, 176, count(denied), `denied / s, with ${status.denies_with.join(" or ")}`),
    wire([GATE.x, GATE.y], [GATE.x, 270], store.answers ? "" : "failing"),
    label(GATE.x - 12, 206, store.answers ? "its store" : outage, store.answers ? "small soft end" : "small bold bad end"),
    store.decided_without > 0 && label(GATE.x - 12, 220, `decided without it: ${count(store.decided_without)}`, "small soft end"),
    caption(640, 18, 284, partOf(policies.length, status.totals.policies, "rule")),
    policies.map((policy, row) => at(640, 50 + row * 92, { key: policy.name },
      label(0, 0, policy.name, "bold", 34),
      label(0, 16, `${policy.limit} · ${policy.algorithm.replaceAll("_", " ")}`, "small soft", 48),
      meter(0, 28, 284, policy.allowed / (policy.allowed + policy.denied), "half"),
      label(0, 50, `${count(policy.allowed)} allowed`, "small"),
      label(284, 50, `${count(policy.denied)} denied`, "small end"))),
    drawNode(nodesOf("ratelimit")[0], GATE.x, GATE.y, { side: "above" }),
    redis && drawNode(redis, GATE.x, 270, { side: "right" }),
  ];
}

export function experiments() {
  return [
    {
      title: "Crash the limiter",
      expect: "After “Restore all”, nobody gets a fresh quota, because the counts are in Redis.",
      chapter: "learn/2-ratelimit.md#a-second-node",
      action: { do: "kill", name: "ratelimit" },
    },
  ];
}
