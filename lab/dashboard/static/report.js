// Draws the file of `mini chaos server --report`.  lab/report.py puts this script and the report's JSON into one page.

import { h, render } from "./dom.js";
import { drawTimeline } from "./timeline.js";

const VERDICTS = {
  kept: "✓ All guarantees held",
  broken: "✕ A guarantee was violated",
  unfinished: "! The chaos test did not finish",
  inconclusive: "! No verdict",
};

const report = JSON.parse(document.getElementById("report").textContent);
const flags = Object.entries({ seed: report.seed, ...report.options })
  .map(([name, value]) => (value === true ? `--${name}` : `--${name} ${value}`));

// A count of null is unknown.  Green is only for a chaos test that has checked, and has found nothing wrong.
const colourOf = ({ kind, count }) => (count === 0 ? "none" : count && kind.startsWith("lost") ? "lost" : "violated");
const isHarmed = report.headlines.some(({ count }) => count);
const { headlines, figures, story = [] } = report.summary ?? report; // an unfinished test has no summary

document.title = `${report.drill}: ${report.verdict}`;
render(document.body, h("main.report", {},
  h("header", {},
    h("h1", {}, report.drill),
    h("ul.headlines", {}, headlines.map((each) => h(`li.${colourOf(each)}`, {}, each.text))),
    report.verdict === "kept" && isHarmed
      ? h("strong.allowed", {}, "No guarantee was violated. What the guarantees permit is counted below.")
      : h(`strong.${report.verdict}`, {}, VERDICTS[report.verdict]),
    h("p", {}, report.doc),
    h("code.quiet", {}, `mini chaos ${report.drill} ${flags.join(" ")}`)),
  story.length > 1 && h("pre.card.story", {}, story.join("\n")),
  report.violations.length > 0 && h("details", story.length > 1 ? {} : { open: "" },
    h("summary", {}, `All violations (${report.violations.length})`),
    h("ul.card.violations", { tabindex: 0 }, report.violations.map((text) => h("li", {}, text)))),
  h("dl.card", {}, Object.entries(figures).map(([label, value]) => h("div", {}, h("dt", {}, label), h("dd", {}, value)))),
  h("section.card", { id: "timeline" }),
));
drawTimeline(document.getElementById("timeline"), report.timeline);
