// The experiments with two rounds: the same fault, with two values of one setting.
//
// The lab runs and times the rounds, and has all their texts.  lab/traffic/status.py describes the data.

import { actButton, commandButton } from "./buttons.js";
import { count, h } from "./dom.js";
import { change, lab } from "./lab.js";
import { several } from "./shapes.js";
import { chapterLink, explained, labelOf } from "./words.js";

const chosenValues = {}; // for each experiment, the value that the user has chosen
const guesses = {}; // for each experiment and value, what the user has typed

export function experimentsOf(server) {
  return (lab.traffic?.loops ?? []).filter((experiment) => experiment.server === server);
}

/** Describe what stands under the title of an experiment. */
export function roundsBody(experiment) {
  if (!experiment.fits) {
    return [
      h("p", {}, explained(experiment.question)),
      h("p.progress", {}, h("b", {}, `It cannot run here: ${experiment.obstacle}.`), adviceFor(experiment.server), " ", chapterLink(experiment.chapter)),
    ];
  }
  const round = lab.traffic.round?.loop === experiment.name ? lab.traffic.round : null;
  const position = round?.running ? round.position : (chosenValues[experiment.name] ?? round?.position ?? experiment.positions[0]);
  const action = { do: "traffic", name: "round", loop: experiment.name, position };
  const isOver = experiment.as_promised !== null, hasResult = Object.keys(experiment.results).length > 0;
  return [
    h("p", {}, explained(experiment.question)),
    !isOver && h("p.quiet", {}, explained(experiment.fault), ` A round takes about ${experiment.seconds} s.`),
    h("fieldset.setting", { disabled: round?.running ? "" : null },
      h("legend", {}, h("b", {}, `Setting “${experiment.knob}”: `), `${experiment.setting}.`, experiment.whole_server && h("strong", {}, " It changes the whole server.")),
      experiment.positions.map((each) => side(experiment, each, each === position, round))),
    round?.running ? actButton("button.command", [{ do: "traffic", name: "cancel" }], "Cancel the round")
      : commandButton(hasResult ? "Run again" : "Run", action, !experiment.obstacle),
    hasResult && lab.snapshot?.experiment !== experiment.name
      && h("p", {}, h("button", { onclick: () => change({ snapshot: { experiment: experiment.name, moment: "before" } }) }, "Show the snapshots")),
    Object.entries(experiment.unfinished).map(([each, { text }]) => !(round?.running && each === position)
      && h("p.unfinished", { role: "status" }, h("b", {}, `${experiment.knob} = ${each}: `), text)),
    Object.entries(experiment.results).map(([each, { commands }]) => commands
      && h("p.commands", { role: "status" }, h("b", {}, `${experiment.knob} = ${each}: `), commands)),
    h("p.progress", { role: "status" }, progress(experiment, round), " ", chapterLink(experiment.chapter)),
  ];
}

/** Describe one value of the setting.  Under it stands the result, "?" after a round without one, or a field for a guess. */
function side(experiment, position, isChosen, round) {
  const isMeasuring = round?.running && round.position === position, unfinished = experiment.unfinished[position];
  const result = isMeasuring ? null : experiment.results[position], figures = isMeasuring ? round.figures : result;
  const key = `${experiment.name} ${position}`, guess = guesses[key];
  const onchange = () => {
    chosenValues[experiment.name] = position;
    change();
  };
  const field = { type: "number", min: 0, placeholder: "your guess", "aria-label": `Your guess for ${position}`, value: guess ?? "" };
  return h("div.side", { key: position, class: isChosen && "chosen" },
    h("label", {}, h("input", { type: "radio", name: experiment.name, checked: isChosen, onchange }), position),
    result ? h("output", { class: result.value > 0 && "alarming" }, count(result.value))
      : isMeasuring ? h("span.measuring", {}, `${round.phase} …`)
      : unfinished ? h("output", {}, "?")
      : h("input.guess", { ...field, oninput: (event) => { guesses[key] = event.target.value; } }),
    h("p.unit", {}, explained(result?.units[0] ?? experiment.unit)),
    result && unfinished && h("small", {}, "in an earlier round"),
    isMeasuring && ["acknowledged", "failed"].map((name) => h("small", {}, `${count(figures[name])} ${name}`)),
    result && h("ul.price", {}, priceOf(experiment, result).map((words) => h("li", { class: /^0 |^no /.test(words) && "quiet" }, words))),
    result && ["lost", "doubled"].map((name) => name !== experiment.measure && result[name] > 0 && h("small", { class: name }, `${count(result[name])} ${labelOf(name)}`)),
    figures && guess && h("small", {}, `you guessed ${guess}`));
}

/** Return what a round has cost besides its measured number, as a list of phrases. */
export function priceOf({ also }, result) {
  return [
    also && `${count(result.also)} ${result.units[1]}`,
    also?.[0] !== "failed" && several(result.failed, "failed attempt"),
    result.failed ? `longest outage ${result.longest_outage_s.toFixed(1)} s` : "no outage",
  ].filter(Boolean);
}

/** Say what happens now, or what to do next.  The lesson is told only if the results bear it out. */
function progress(experiment, round) {
  if (round?.running) return h("b", {}, round.text);
  if (experiment.obstacle) return h("b", {}, `No round can begin: ${experiment.obstacle}.`);
  if (experiment.as_promised) return lab.snapshot?.experiment === experiment.name ? "The lesson is under the snapshots." : explained(experiment.lesson);
  if (experiment.as_promised === false) return h("b", {}, "This time the setting has not helped. Run both rounds again.");
  return Object.keys(experiment.results).length > 0 && h("b", {}, "Now change the setting, and run the same fault again.");
}

/** Say how to get a lab that is large enough for the experiments of a server. */
export function adviceFor(server) {
  return ` In an empty folder, “${lab.hello.program} up ${server}” starts a lab that has all it needs.`;
}

/** Describe links to all experiments, for the first view.  Those for which the lab lacks something are folded away. */
export function experimentIndex(views) {
  const all = lab.hello.views.flatMap(experimentsOf);
  const fitting = all.filter((experiment) => experiment.fits);
  const others = all.filter((experiment) => !experiment.fits);
  const index = (list) => h("ul.index", {}, [...Map.groupBy(list, ({ server }) => server)].map(([server, own]) => h("li", { key: server },
    h("span.quiet", {}, views[server].title),
    h("div", {}, own.map((experiment) => h("a", { key: experiment.name, href: `#${server}/${experiment.name}` }, experiment.title))))));
  return [
    h("h2", {}, "Experiments: one fault, two settings"),
    index(fitting),
    others.length > 0 && h("details", {}, h("summary", {}, `${several(others.length, "experiment needs", "experiments need")} a larger lab`), index(others)),
  ];
}
