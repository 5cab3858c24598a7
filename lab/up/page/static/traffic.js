// The traffic's buttons and counters, for one server or for all.  lab/up/traffic runs the clients.

import { actButton } from "./buttons.js";
import { count, h } from "./dom.js";
import { lab } from "./lab.js";
import { icon } from "./nodes.js";

/** Return the rates of some servers together, as the time line takes them. */
export function ratesOf(servers) {
  const rates = new Map();
  for (const server of new Set(servers)) {
    for (const [time, acknowledged, failed] of lab.traffic?.servers[server]?.rate ?? []) {
      const sum = rates.get(time) ?? { acknowledged: 0, failed: 0 };
      rates.set(time, { time, acknowledged: sum.acknowledged + acknowledged, failed: sum.failed + failed });
    }
  }
  return [...rates.values()];
}

/** Return "flowing" or "failing" for the traffic to a server, or "" if there is none. */
export function flowTo(server) {
  const counters = lab.traffic?.running && lab.traffic.servers[server];
  return !counters ? "" : counters.outage_s > 0.5 ? "failing" : "flowing";
}

/** Describe the panel.  If `server` is null, the counters of all servers are added up. */
export function trafficPanel(server) {
  const { running, name, servers = {} } = lab.traffic ?? {};
  const chosen = Object.entries(servers).filter(([each]) => !server || each === server);
  const values = (field) => chosen.map(([, counters]) => counters[field] ?? 0);
  const sum = (field) => values(field).reduce((total, value) => total + value, 0);
  const counter = (meaning, value, alarming) => h("div.counter", { class: alarming && "alarming" }, h("dt", {}, meaning), h("dd", {}, value));
  const wish = (verb, enabled = true) => (enabled ? [{ do: "traffic", name: verb }] : []);
  const outage = Math.max(0, ...values("longest_outage_s"), ...values("outage_s"));
  return [
    h("div.verbs", {},
      actButton(running ? "button.run" : "button.run.primary", wish(running ? "stop" : "start"), running ? "Stop traffic" : "Start traffic"),
      actButton("button", wish("check", name), "Check"),
      actButton("button", wish("remove", name), "Remove")),
    h("dl", {},
      counter(server ? `acknowledged by ${server.replace(/.*-cluster/, "the cluster")}` : "acknowledged", count(sum("acknowledged"))),
      counter("failed", count(sum("failed")), sum("failed")),
      counter("doubled", count(sum("doubled"))),
      counter("longest outage", `${outage.toFixed(1)} s`, chosen.some(([each]) => flowTo(each) === "failing"))),
    verdict(chosen.filter(([, counters]) => counters.check), name),
  ];
}

/** Say what the last check has found.  The worst finding counts. */
function verdict(checked, started) {
  const say = (shape, words, details) => h("div.verdict", { role: "status", class: shape },
    shape && icon({ shape, words: "" }), h("p", { title: details }, h("b", {}, words), " ", details));
  if (lab.busy.has("traffic check")) return say("starting", "Checking.", "Every acknowledged write is read back.");
  if (!checked.length) {
    return say("", "", started ? "“Check” reads every acknowledged write back." : "The traffic never touches your own data.");
  }
  const having = (wanted) => checked.filter(([, { check }]) => check.verdict === wanted);
  const texts = (list) => list.map(([server, { check }]) => `${server}: ${check.text}`).join(" ");
  const total = (field) => count(checked.reduce((sum, [, { check }]) => sum + check[field], 0));
  if (having("lost").length) return say("killed", `${total("lost")} lost.`, texts(having("lost")));
  if (having("unreadable").length) return say("paused", "Not all could be read.", texts(having("unreadable")));
  const time = new Date(checked[0][1].check.time * 1000).toTimeString().slice(0, 8);
  return say("running", "Nothing was lost.", `${total("found")} writes were read back at ${time}.`);
}
