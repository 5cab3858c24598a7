// The load balancer: one stream of requests that parts into one for each backend.  A stream is as wide as its share.

import { SLOW_MS } from "../buttons.js";
import { count, h } from "../dom.js";
import { ask, lab, nodesOf, perSecond } from "../lab.js";
import { drawNode } from "../nodes.js";
import { at, caption, countedFigure, figure, label, partOf, several, wire } from "../shapes.js";

export const title = "Load balancer";
export const idea = "Requests go only to the backends that pass their health checks.";

const BALANCER = { x: 170, y: 176 };
const BACKENDS_X = 430;
const FIGURES_X = 610;
const CACHE_Y = 300;
const STREAM_WIDTH = 27;

const allBackendsOf = (status) => status.pools.flatMap((pool) => pool.backends);
const isAt = (node, address) => node.address === address.replace("localhost:", "127.0.0.1:");
const nodeOf = (backend) => lab.nodes.find((node) => isAt(node, backend.address));
/** A healthy standby serves no request, but nothing is wrong with it. */
const isStandingBy = (backend) => backend.standby && backend.state === "up" && !backend.serving;
const stateOf = (backend) => (isStandingBy(backend) ? "standby" : backend.state);

const isDown = (pool) => pool.totals.serving === 0;

/** Return the pool to draw.  Until the user chooses one, a pool that is down comes first, and then one that is in use. */
function poolOf({ pools }) {
  return pools.find((pool) => pool.name === lab.about.lb) ?? pools.find(isDown) ?? pools.find((pool) => pool.totals.requests) ?? pools[0];
}

/** Return the nodes of the lab that are in a balancer's pools.  Without a reading, those that it was started with stand in. */
export function behind(server = "lb") {
  const addresses = lab.readings[server]?.status.addresses;
  if (addresses) return lab.nodes.filter((node) => addresses.some((address) => isAt(node, address)));
  const needed = nodesOf(server)[0]?.beside ?? [];
  return lab.nodes.filter((node) => needed.includes(node.server) && ["demo", "command"].includes(node.role));
}

/** Return the addresses of the backends that are no nodes of the lab. */
export function outside(server) {
  return (lab.readings[server]?.status.addresses ?? []).filter((address) => !nodeOf({ address }));
}

export function summary(status) {
  const backends = allBackendsOf(status), serving = backends.filter((backend) => backend.serving).length;
  return `${serving} of ${several(backends.length, "backend")} serving`;
}

export function warning({ pools }) {
  const down = pools.filter(isDown).map((pool) => pool.name);
  return down.length > 0 && `No backend is serving in ${down.length > 1 ? "the pools" : "the pool"} ${down.join(", ")}.`;
}

export function controls(status) {
  const drawn = poolOf(status);
  return status.pools.length > 1 && h("label", {}, "pool",
    h("select", { onchange: (event) => ask(event.target.value) },
      status.pools.map((pool) => h("option", { key: pool.name, selected: pool === drawn ? "" : null }, pool.name))));
}

export function roleOf(node, status) {
  const backend = allBackendsOf(status).find((each) => isAt(node, each.address));
  return { role: backend?.serving ? "serving" : backend && stateOf(backend) };
}

export function draw(status) {
  const pool = poolOf(status);
  const backendsOf = ({ pools }) => pools.find(({ name }) => name === pool.name)?.backends ?? [];
  const backends = backendsOf(status);
  const requestsOf = (address) => (each) => backendsOf(each).find((backend) => backend.address === address)?.requests ?? 0;
  const rates = backends.map(({ address }) => perSecond("lb", requestsOf(address)));
  const total = rates.reduce((sum, rate) => sum + rate, 0);
  const hits = perSecond("lb", (each) => each.cache?.hits ?? 0);
  const y = (index) => BALANCER.y + (index - (backends.length - 1) / 2) * Math.min(92, 280 / backends.length);
  const shares = rates.map((rate) => rate / total || 0);
  const pools = status.pools.length > 1 ? `, one of ${status.pools.length}` : "";
  return [
    caption(16, 18, 378, `Pool ${pool?.name.slice(0, 24)}${pools}`, pool?.algorithm.replaceAll("_", " ")),
    caption(BACKENDS_X - 16, 18, 510, partOf(backends.length, pool?.totals.backends, "backend"), "as the balancer sees them"),
    wire([16, BALANCER.y], [BALANCER.x, BALANCER.y], total ? "stream" : "", total ? STREAM_WIDTH : null),
    figure(16, BALANCER.y - 48, count(total), "passed on / s"),
    status.cache && cacheFigures(status.cache, hits),
    figure(16, BALANCER.y + 50, count(pool?.retries ?? 0), "sent again"),
    backends.map((backend, index) => {
      const above = shares.slice(0, index).reduce((sum, share) => sum + share, 0);
      const start = BALANCER.y + (total ? (above + shares[index] / 2 - 0.5) * STREAM_WIDTH : 0);
      const style = shares[index] ? "stream" : backend.serving ? "" : "dead";
      return wire([BALANCER.x, start], [BACKENDS_X, y(index)], style, shares[index] * STREAM_WIDTH || null);
    }),
    drawNode(nodesOf("lb")[0], BALANCER.x, BALANCER.y),
    backends.map((backend, index) => figures(backend, total ? shares[index] : null, y(index))),
    backends.map((backend, index) => (nodeOf(backend)
      ? drawNode(nodeOf(backend), BACKENDS_X, y(index), { side: "right", room: FIGURES_X - BACKENDS_X - 10 })
      : label(BACKENDS_X + 6, y(index) + 4, backend.address, "mono", 24))),
  ];
}

/** Draw what the cache has answered itself, and what it had to ask a backend for. */
function cacheFigures(cache, hits) {
  const misses = perSecond("lb", (each) => (each.cache ? each.cache.misses + each.cache.revalidated : 0));
  return at(16, CACHE_Y, { key: "cache" },
    h("title", {}, `${several(cache.hits, "hit")} and ${several(cache.misses + cache.revalidated, "miss", "misses")} since the start`),
    figure(0, 0, count(hits), "cache hits / s"),
    figure(104, 0, count(misses), "misses / s"),
    countedFigure(192, 0, cache.objects, "object kept", "objects kept"));
}

function figures(backend, share, y) {
  const { latency_ms, errors } = backend;
  return at(FIGURES_X, y, { key: backend.address, "data-backend": nodeOf(backend)?.name },
    h("title", {}, backend.last_failure || ""),
    figure(0, 0, stateOf(backend), backend.serving ? "serving" : "not serving", backend.serving || isStandingBy(backend) ? "" : "bad"),
    figure(156, 0, share === null ? "–" : `${Math.round(share * 100)}%`, "share", "end"),
    figure(244, 0, latency_ms === null || !backend.serving ? "–" : count(latency_ms), "ms latency", "end"),
    countedFigure(314, 0, backend.failures + errors, "failure", "failures", "end"),
    label(0, 32, `weight ${backend.weight}, ${several(backend.active, "active request")}`, "small soft"));
}

export function experiments() {
  return [
    {
      title: "Freeze a backend",
      expect: "This is worse than a crash. Its requests hang and fail, until the health checks take it out.",
      chapter: "learn/3-lb.md#health-checks",
      action: { do: "pause", name: "demo-1" },
      nodesMin: { demo: 2 },
    },
    {
      title: "Slow a backend down",
      expect: "It passes its health checks, so round robin still gives it requests. Each of them is slow.",
      chapter: "learn/3-lb.md#which-backend",
      action: { do: "slow", name: "demo-3", delay_ms: SLOW_MS },
      nodesMin: { demo: 3 },
    },
  ];
}
