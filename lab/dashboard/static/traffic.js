// The steady traffic's buttons, counters and verdict, for one server or for all.  lab/traffic runs the clients.

import { actButton } from "./buttons.js";
import { count, h } from "./dom.js";
import { lab } from "./lab.js";
import { icon } from "./nodes.js";
import { several } from "./shapes.js";
import { explained, labelOf } from "./words.js";

const sum = (list, field) => list.reduce((total, each) => total + (each[field] ?? 0), 0);
const isFailing = (figures) => figures.outage_s > 0.5;

/** Return the figures of the steady traffic to some servers, each with the name of its `server`. */
function steadyOf(servers) {
  return Object.entries(lab.traffic?.servers ?? {}).filter(([server]) => servers.includes(server)).map(([server, each]) => ({ server, ...each }));
}

/** Return the figures of the rounds that experiments have run on some servers.  Each round has traffic of its own. */
function roundsOf(servers) {
  const { loops: experiments = [], round } = lab.traffic ?? {};
  const done = experiments.filter((experiment) => servers.includes(experiment.server)).flatMap((experiment) => Object.values(experiment.results));
  return round && round.phase !== "done" && servers.includes(round.server) ? [...done, round.figures] : done;
}

/** Return the rates of some servers together, as the timeline takes them. */
export function ratesOf(servers) {
  const rates = new Map();
  const at = (time) => rates.get(time) ?? rates.set(time, { time, acknowledged: 0, failed: 0, lost: 0 }).get(time);
  for (const figures of [...steadyOf(servers), ...roundsOf(servers)]) {
    for (const [time, acknowledged, failed] of figures.rate) {
      at(time).acknowledged += acknowledged;
      at(time).failed += failed;
    }
    for (const [time, lost] of figures.lost_at) at(time).lost += lost;
  }
  return [...rates.values()];
}

/** Return "flowing" or "failing" for the traffic to a server, or "" if there is none. */
export function flowTo(server) {
  const { running, servers, round } = lab.traffic ?? {};
  const figures = round?.running && round.server === server ? round.figures : running && servers[server];
  return !figures ? "" : isFailing(figures) ? "failing" : "flowing";
}

/** Describe the panel.  It adds up the steady traffic of all `servers`.  Each round has its figures in rounds.js. */
export function trafficPanel(servers) {
  const { running, name } = lab.traffic ?? {};
  const steady = steadyOf(servers);
  const counter = (meaning, value, style) => h("div.counter", { key: meaning, class: style }, h("dt", {}, explained(labelOf(meaning))), h("dd", {}, value));
  // A server that stores nothing has no such figure, and neither has traffic that has not begun.
  const figure = (field, style) => (steady.some((each) => Number.isFinite(each[field]))
    ? counter(field, count(sum(steady, field)), sum(steady, field) > 0 && style) : counter(field, "–"));
  // Only a check can tell that no write is lost or doubled.
  const isReadBack = steady.every(({ lost, check }) => lost === null || (check && check.verdict !== "unexamined" && !check.unreadable));
  const checkedFigure = (field, style) => (isReadBack || sum(steady, field) ? figure(field, style) : counter(field, "?"));
  const action = (verb, enabled = true) => (enabled ? [{ do: "traffic", name: verb }] : []);
  const outages = steady.map((each) => each.longest_outage_s);
  return [
    h("div.verbs", {},
      actButton(running ? "button.run" : "button.run.primary", action(running ? "stop" : "start"), running ? "Stop traffic" : "Start traffic"),
      actButton("button", action("check", Object.keys(lab.traffic?.servers ?? {}).length), "Check"),
      actButton("button", action("remove", name), "Remove")),
    h("dl", {},
      figure("acknowledged"), checkedFigure("lost", "alarming"), checkedFigure("doubled"), figure("failed", "disturbed"),
      counter("longest outage", outages.length ? `${Math.max(...outages).toFixed(1)} s` : "–", steady.some(isFailing) && "disturbed"),
      steady.some((each) => "redelivered" in each) && figure("redelivered")),
    verdict(steady),
  ];
}

/** Say what is known about losses.  The worst finding counts, and it is green only if every store was examined. */
function verdict(steady) {
  const say = (shape, words, details) => h("div.verdict", { role: "status", class: shape },
    shape && icon({ shape, words: "" }), h("p", { title: details, tabindex: 0 }, h("b", {}, words), " ", details));
  const stores = steady.filter(({ lost }) => lost !== null), losing = stores.filter(({ lost }) => lost);
  const having = (wanted) => steady.filter(({ check }) => check?.verdict === wanted);
  const texts = (list) => list.map(({ server, check }) => (steady.length > 1 ? `${server}: ${check.text}` : check.text)).join(" ");
  if (lab.busy.has("traffic check")) return say("starting", "Checking.", "The acknowledged writes are read back.");
  const checks = stores.map(({ check }) => check ?? {});
  if (losing.length) {
    const places = losing.map(({ server, lost }) => `${count(lost)} in ${server}`).join(", "), unreadable = sum(checks, "unreadable");
    return say("killed", "The steady traffic lost writes:", `${places}.${unreadable ? ` ${count(unreadable)} more cannot be read now.` : ""}`);
  }
  if (having("unreadable").length) return say("paused", "Not all could be read.", texts(having("unreadable")));
  if (having("unexamined").length) return say("paused", "No verdict.", texts(having("unexamined")));
  if (stores.some(({ withdrawn }) => withdrawn)) return say("paused", "No verdict.", "A fault has begun or ended since the last check.");
  if (stores.length && having("ok").length === stores.length) {
    const read = sum(checks, "found") + sum(checks, "retired");
    const time = new Date(Math.min(...checks.map((check) => check.time)) * 1000).toTimeString().slice(0, 8);
    const details = `${several(read, "write was", "writes were")} read back by ${time}. Experiments are counted separately.`;
    return say("running", "The steady traffic lost nothing.", details);
  }
  if (stores.some(isFailing)) return say("paused", "No verdict.", "A loss shows only when the server answers again.");
  if (!steady.length) return say("", "", "These figures count only the steady traffic. It never touches your own data.");
  return say("", "", stores.length ? "“Check” reads the acknowledged writes back." : "This server stores no writes, so there is nothing to read back.");
}
