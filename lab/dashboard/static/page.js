// The page as a whole.  After each change of `lab`, every part is described again, and dom.js applies the difference.
//
// The view of a server is the module views/SERVER.js.  README.md says what such a module exports.

import { nodeButtons, restoreButton } from "./buttons.js";
import { h, render } from "./dom.js";
import { exerciseSign } from "./exercise.js";
import { experiments, offer } from "./experiments.js";
import { change, changes, lab, listen, nodesOf } from "./lab.js";
import { experimentIndex, experimentsOf } from "./rounds.js";
import { conditionOf, icon } from "./nodes.js";
import { HEIGHT, WIDTH, at, label } from "./shapes.js";
import { faultAndLesson, snapshotView } from "./snapshots.js";
import { showSource } from "./source.js";
import { switchTheme } from "./theme.js";
import { drawTimeline } from "./timeline.js";
import { ratesOf, trafficPanel } from "./traffic.js";
import * as stack from "./views/stack.js";
import { explained } from "./words.js";

const TIMELINE_S = 60;
const PHONE = matchMedia("(max-width: 40rem)");
const views = { stack };
const part = (selector) => document.querySelector(selector);

async function loadViews() {
  for (const name of lab.hello.views) views[name] ??= await import(`./views/${name}.js`);
}

/** Return the nodes that the view of a server draws. */
const nodesIn = (server) => [...nodesOf(server), ...(views[server].behind?.() ?? [])];

async function draw() {
  await loadViews();
  const name = lab.hello.views.includes(lab.view) ? lab.view : "stack";
  const view = views[name], reading = lab.readings[name];
  const nodes = view === stack ? lab.nodes : nodesIn(name);
  const servers = view === stack ? lab.nodes.map((node) => node.server) : [name];
  document.title = `${view.title} · mini lab`;
  document.body.classList.toggle("silent", Boolean(lab.feedError));
  render(part("header"), header(name));
  const stage = !nodes.length && view.offer ? offer(name, view) : picture(view, reading, nodes, lab.errors[name]);
  const kept = experimentsOf(name).find((experiment) => experiment.name === lab.snapshot?.experiment);
  render(part("main"), kept ? [snapshotView(kept), outcome(), faultAndLesson(kept)]
    : [heading(view, reading), h("div.stage", { key: name }, stage), outcome(), nodeButtons()]);
  render(part("#traffic"), trafficPanel(servers));
  render(part("#experiments"), view === stack ? [experimentIndex(views), offers()] : experiments(name, nodes.length ? view.experiments(reading?.status) : []));

  const events = view === stack ? lab.events : eventsOf(nodes, (view.needs ?? []).flatMap(nodesOf));
  const times = { from: lab.clock + 1 - TIMELINE_S, to: lab.clock + 1 };
  const sourceLink = (event) => `source/${event.source.split(":")[0]}`;
  drawTimeline(part("#timeline"), { ...times, events, rates: ratesOf(servers) }, sourceLink, explained);
}

/** Return the events that `nodes` have logged, and the faults that name one of them or one of `others`. */
function eventsOf(nodes, others) {
  return lab.events.filter((event) => (event.fault
    ? [...nodes, ...others].some((node) => event.text.split(/[ ,]+/).includes(node.name))
    : nodes.some((node) => node.name === event.node)));
}

function offers() {
  const missing = lab.hello.views.filter((name) => views[name].offer && !nodesOf(name).length);
  return missing.length > 0 && [h("h2", {}, "More servers"), missing.map((name) => offer(name, views[name]))];
}

function header(current) {
  const tab = (name) => {
    const unhealthy = nodesIn(name).map(conditionOf).find((condition) => condition.shape !== "running");
    const condition = unhealthy ?? (nodesOf(name).length ? conditionOf(nodesOf(name)[0]) : { shape: "absent", words: "not started" });
    return h("a", { key: name, href: `#${name}`, "aria-current": name === current ? "page" : null },
      name !== "stack" && icon(condition), views[name].title);
  };
  return [
    h("strong", {}, h("img", { src: "icon.svg", alt: "" }), "mini", h("span", {}, "lab")),
    h("nav", { "aria-label": "Views" }, tab("stack"), lab.hello.views.filter((name) => nodesOf(name).length || views[name].offer).map(tab)),
    exerciseSign(),
    restoreButton(),
    h("a", { href: "read/learn/README.md", target: "reading" }, "Book"),
    h("button.theme", { onclick: switchTheme, "aria-label": "Switch between light and dark" }),
  ];
}

function heading(view, reading) {
  const age = reading?.old && `Stale: the last answer came ${Math.max(0, Math.round(lab.clock - reading.time))} s ago.`;
  const warning = lab.feedError || age || (reading && view.warning?.(reading.status));
  return h("div.heading", {},
    h("h1", {}, view.title),
    warning ? h("p.old", { role: "alert" }, explained(warning)) : h("p.quiet", {}, explained(view.idea)),
    reading && view.controls?.(reading.status));
}

/** Draw the view.  Until a server has answered once, only its nodes are drawn, so that they can be started. */
function picture(view, reading, nodes, error) {
  const waiting = () => [
    at(WIDTH / 2, HEIGHT / 2 - 20, { key: "waiting" }, stack.cluster(nodes)),
    label(WIDTH / 2, HEIGHT - 50, !nodes.length ? "This server is not in the lab." : error ? `No answer: ${error}` : "Loading …", "soft middle", 120),
  ];
  if (view === stack && PHONE.matches) return stack.column(views);
  return [
    h("svg.picture", { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, class: ["wide", reading?.old && "old"], role: "group" },
      view === stack ? stack.draw(views) : reading ? view.draw(reading.status) : waiting()),
    h("p.sideways", {}, "The picture scrolls sideways."),
  ];
}

function outcome() {
  const { command, text, ok } = lab.outcome ?? {};
  return h("p.outcome", { role: "status", class: ok === false && "refused" },
    lab.outcome && [command && h("code", {}, `$ ${command}`), h("span", { title: text }, `${ok ? "" : "Refused: "}${text.replaceAll("\n", " · ")}`)]);
}

function followAddress() {
  const [view, experiment] = location.hash.slice(1).split("/");
  change({ view: view || "stack", experiment, snapshot: null, selected: [] });
  listen();
}

// Many messages arrive together, and are drawn once.
let frame;
changes.addEventListener("change", () => {
  cancelAnimationFrame(frame);
  frame = requestAnimationFrame(draw);
});
part("#timeline").addEventListener("click", (click) => {
  if (!click.target.matches("a.source")) return;
  click.preventDefault();
  showSource(part("dialog"), click.target.title);
});
PHONE.addEventListener("change", () => change());
addEventListener("hashchange", followAddress);
document.addEventListener("visibilitychange", listen);
followAddress();
