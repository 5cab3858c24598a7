// The experiments of a view.  One is open at a time: it says what to expect, and has the button that does it.

import { commandButton } from "./buttons.js";
import { h } from "./dom.js";
import { lab, nodesOf } from "./lab.js";
import { adviceFor, experimentsOf, roundsBody } from "./rounds.js";
import { chapterLink, explained } from "./words.js";

/** Describe the two-round experiments of a server, and then its single faults: a list of {title, expect, chapter, action, nodesMin}. */
export function experiments(server, faults) {
  const list = faults.filter(({ nodesMin = {} }) => Object.keys(nodesMin).every((needed) => nodesOf(needed).length));
  const compared = experimentsOf(server);
  const opened = compared.find((each) => each.name === lab.experiment)?.title ?? [...compared, ...list][0]?.title;
  const fold = (title, body) => h("details", { key: `${server} ${title}`, name: "experiment", open: title === opened ? "" : null }, h("summary", {}, title), body);
  return [
    compared.length > 0 && [h("h2", {}, "Experiments: one fault, two settings"), compared.map((each) => fold(each.title, roundsBody(each)))],
    list.length > 0 && [h("h2", {}, "Inject a fault, and watch"), list.map((each) => fold(each.title, faultBody(server, each)))],
  ];
}

/** An experiment needs enough nodes and traffic, and all the nodes in its action must be healthy. */
function faultBody(server, { expect, chapter, action, nodesMin = {} }) {
  for (const [kind, needed] of Object.entries(nodesMin)) {
    const present = nodesOf(kind).length;
    if (present < needed) return h("p", {}, `This needs ${needed} nodes of ${kind}, and this lab has ${present}.`, adviceFor(server));
  }
  const healthy = (name) => lab.nodes.some((node) => node.name === name && node.state === "running" && !node.cut);
  const name = action.name || "NODE";
  return [
    h("p.quiet", {}, explained(expect), " ", chapterLink(chapter)),
    lab.traffic?.running ? commandButton("Run", { ...action, name }, name.split(" ").every(healthy))
      : commandButton("First", { do: "traffic", name: "start" }),
  ];
}

/** Describe a server that the lab does not have: what it is, and the button that starts it. */
export function offer(server, view) {
  return h("div.offer", { key: server },
    h("p.quiet", {}, explained(view.offer ?? "This server is not in the lab.")), commandButton("Start", { do: "start", name: server }));
}
