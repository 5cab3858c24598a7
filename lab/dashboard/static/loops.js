// The experiments with two rounds (`loops` in the JSON): the same fault, with two values of one setting.
//
// The lab runs and times the rounds, and has all their texts.  lab/traffic/status.py describes the data.

import { actButton, commandButton } from "./buttons.js";
import { count, h } from "./dom.js";
import { change, lab } from "./lab.js";
import { several } from "./shapes.js";
import { chapterLink, explained, labelOf } from "./words.js";

const turned = {}; // for each experiment, the value that the user has chosen
const guesses = {}; // for each loop and position, what the user has typed

export function loopsOf(server) {
  return (lab.traffic?.loops ?? []).filter((loop) => loop.server === server);
}

/** Describe what stands under the title of a loop. */
export function loopBody(loop) {
  const round = lab.traffic.round?.loop === loop.name ? lab.traffic.round : null;
  const position = round?.running ? round.position : (turned[loop.name] ?? round?.position ?? loop.positions[0]);
  const action = { do: "traffic", name: "round", loop: loop.name, position };
  const isOver = loop.as_promised !== null, hasResult = Object.keys(loop.results).length > 0;
  return [
    h("p", {}, explained(loop.question)),
    !isOver && h("p.quiet", {}, explained(loop.fault), ` A round takes about ${loop.seconds} s.`),
    h("fieldset.setting", { disabled: round?.running ? "" : null },
      h("legend", {}, h("b", {}, `Setting “${loop.knob}”: `), `${loop.setting}.`, loop.whole_server && h("strong", {}, " It changes the whole server.")),
      loop.positions.map((each) => side(loop, each, each === position, round))),
    round?.running ? actButton("button.command", [{ do: "traffic", name: "cancel" }], "Cancel the round")
      : commandButton(hasResult ? "Run again" : "Run", action, !loop.obstacle),
    hasResult && lab.snapshot?.loop !== loop.name
      && h("p", {}, h("button", { onclick: () => change({ snapshot: { loop: loop.name, moment: "before" } }) }, "Show the snapshots")),
    Object.entries(loop.unfinished).map(([each, { text }]) => !(round?.running && each === position)
      && h("p.unfinished", { role: "status" }, h("b", {}, `${loop.knob} = ${each}: `), text)),
    h("p.progress", { role: "status" }, progress(loop, round), " ", chapterLink(loop.chapter)),
  ];
}

/** Describe one value of the setting.  Under it stands the result, "?" after a round without one, or a field for a guess. */
function side(loop, position, isChosen, round) {
  const isMeasuring = round?.running && round.position === position, unfinished = loop.unfinished[position];
  const result = isMeasuring ? null : loop.results[position], figures = isMeasuring ? round.figures : result;
  const key = `${loop.name} ${position}`, guess = guesses[key];
  const onchange = () => {
    turned[loop.name] = position;
    change();
  };
  const field = { type: "number", min: 0, placeholder: "your guess", "aria-label": `Your guess for ${position}`, value: guess ?? "" };
  return h("div.side", { key: position, class: isChosen && "chosen" },
    h("label", {}, h("input", { type: "radio", name: loop.name, checked: isChosen, onchange }), position),
    result ? h("output", { class: result.value > 0 && "alarming" }, count(result.value))
      : isMeasuring ? h("span.measuring", {}, `${round.phase} …`)
      : unfinished ? h("output", {}, "?")
      : h("input.guess", { ...field, oninput: (event) => { guesses[key] = event.target.value; } }),
    h("p.unit", {}, explained(result?.units[0] ?? loop.unit)),
    result && unfinished && h("small", {}, "in an earlier round"),
    isMeasuring && ["acknowledged", "failed"].map((name) => h("small", {}, `${count(figures[name])} ${name}`)),
    result && h("ul.price", {}, priceOf(loop, result).map((words) => h("li", { class: /^0 |^no /.test(words) && "quiet" }, words))),
    result && ["lost", "doubled"].map((name) => name !== loop.measure && result[name] > 0 && h("small", { class: name }, `${count(result[name])} ${labelOf(name)}`)),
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
function progress(loop, round) {
  if (round?.running) return h("b", {}, round.text);
  if (loop.obstacle) return h("b", {}, `No round can begin: ${loop.obstacle}.`);
  if (loop.as_promised) return lab.snapshot?.loop === loop.name ? "The lesson is under the snapshots." : explained(loop.lesson);
  if (loop.as_promised === false) return h("b", {}, "This time the setting has not helped. Run both rounds again.");
  return Object.keys(loop.results).length > 0 && h("b", {}, "Now change the setting, and run the same fault again.");
}

/** Describe links to all loops, for the first view. */
export function loopIndex(views) {
  const servers = lab.hello.views.filter((server) => loopsOf(server).length);
  return [
    h("h2", {}, "Experiments: one fault, two settings"),
    h("ul.index", {}, servers.map((server) => h("li", {},
      h("span.quiet", {}, views[server].title),
      h("div", {}, loopsOf(server).map((loop) => h("a", { href: `#${server}/${loop.name}` }, loop.title)))))),
  ];
}
