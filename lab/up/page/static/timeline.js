// The time line: faults, events and the rate of requests on one axis, and beside them the events as sentences.
//
// It draws from plain data, so the report of `mini chaos run` can use it as well.  Times are seconds since 1970.
//
//     events   [{time, node, kind, text, source, fault}], the oldest first
//     rates    [{time, acknowledged, failed}], one for each second

import { count, h, render } from "./dom.js";

const CHART = { width: 560, height: 168, left: 34, right: 552, top: 42, floor: 124, lane: 138 };
const FLAG_ROWS = [12, 28];
const LISTED_MAX = 300;

/** Draw the time line into `element`.  If `sourceLink` is given, it returns the address of an event's source. */
export function drawTimeline(element, { from, to, events, rates }, sourceLink) {
  const x = (time) => CHART.left + ((time - from) / Math.max(to - from, 1)) * (CHART.right - CHART.left);
  const inside = ({ time }) => time >= from && time <= to;
  const shown = events.filter(inside);
  const label = "Requests each second, with the faults and events of the list";
  element.classList.add("timeline");
  render(
    element,
    h("figure", {},
      h("figcaption", {}, h("h2", {}, "Time line"), timelineLegend()),
      h("svg", { viewBox: `0 0 ${CHART.width} ${CHART.height}`, role: "img", "aria-label": label },
        timeAxis(from, to, x),
        rateBars(rates.filter(({ time }) => time >= from && time + 1 <= to), x),
        faultFlags(shown.filter((event) => event.fault), x),
        eventMarks(shown.filter((event) => !event.fault), x))),
    eventList(events, sourceLink),
  );
}

function timelineLegend() {
  const entries = { acknowledged: "acknowledged / s", failed: "failed / s", fault: "fault", event: "event" };
  return h("ul.legend", {}, Object.entries(entries).map(([kind, words]) => h("li", {}, h(`i.${kind}`), words)));
}

function clockTime(time) {
  return new Date(time * 1000).toTimeString().slice(0, 8);
}

function timeAxis(from, to, x) {
  const step = [1, 2, 5, 15, 30, 60, 300, 900, 3600].find((seconds) => (to - from) / seconds <= 6) ?? 86400;
  const ticks = [];
  for (let time = Math.ceil(from / step) * step; time <= to; time += step) ticks.push(time);
  return h("g.axis", {},
    ticks.map((time) => h("g", { key: time, transform: `translate(${x(time)} 0)` },
      h("line", { y1: CHART.top, y2: CHART.lane + 7 }),
      x(time) < CHART.right - 20 && h("text", { y: CHART.height - 8, "text-anchor": "middle" }, clockTime(time)))),
    h("line.floor", { x1: CHART.left, x2: CHART.right, y1: CHART.floor, y2: CHART.floor }));
}

/** Draw a bar for each second.  The failed requests stand on the acknowledged ones, and are hatched. */
function rateBars(rates, x) {
  if (!rates.length) {
    const middle = { x: (CHART.left + CHART.right) / 2, y: CHART.floor - 12, "text-anchor": "middle" };
    return h("text.quiet", middle, "No traffic in this time");
  }
  const most = Math.max(1, ...rates.map((rate) => rate.acknowledged + rate.failed));
  const unit = 10 ** Math.floor(Math.log10(most));
  const top = Math.ceil(most / unit) * unit;
  const y = (requests) => CHART.floor - (requests / top) * (CHART.floor - CHART.top);
  const bar = ({ time }, low, high) => `M${x(time)} ${low}V${high}H${x(time + 0.8)}V${low}Z`;
  const good = rates.map((rate) => bar(rate, CHART.floor, y(rate.acknowledged)));
  const bad = rates.filter((rate) => rate.failed).map((rate) => {
    const low = y(rate.acknowledged);
    return bar(rate, low, Math.min(low - 4, y(rate.acknowledged + rate.failed)));
  });
  return h("g.rates", {},
    h("pattern", { id: "failed", width: 3, height: 3, patternUnits: "userSpaceOnUse" },
      h("rect", { width: 3, height: 2 })),
    h("path.acknowledged", { d: good.join("") }),
    h("path.failed", { d: bad.join("") }),
    [0, top].map((mark) => h("text", { x: CHART.left - 6, y: y(mark) + 3, "text-anchor": "end" }, count(mark))));
}

/** Draw a line for each fault.  Its word stands to the left of it, in the first row that has room. */
function faultFlags(faults, x) {
  const freeUntil = FLAG_ROWS.map(() => Infinity);
  return h("g.faults", {}, faults.toReversed().map((fault) => {
    const at = x(fault.time), width = fault.kind.length * 6.5 + 12;
    const row = at < width ? -1 : freeUntil.findIndex((limit) => at < limit);
    if (row >= 0) freeUntil[row] = at - width;
    const y = FLAG_ROWS[row] ?? CHART.top;
    return h("g", { key: `${fault.time} ${fault.text}`, transform: `translate(${at} 0)` },
      h("title", {}, fault.text),
      h("line", { y1: y, y2: CHART.floor }),
      h("path", { d: `M0 ${y - 4}l4 4l-4 4l-4 -4z` }),
      row >= 0 && h("text", { x: -8, y: y + 4, "text-anchor": "end" }, fault.kind));
  }));
}

function eventMarks(events, x) {
  const dots = new Set(events.map((event) => `M${x(event.time).toFixed(1)} ${CHART.lane}h0`));
  return h("path.marks", { d: [...dots].join("") });
}

function eventList(events, sourceLink) {
  const rows = events.slice(-LISTED_MAX).reverse().map((event) => {
    const file = event.source?.split("/").at(-1);
    const link = { href: event.source && sourceLink?.(event), title: event.source };
    return h("li", { key: `${event.time} ${event.node} ${event.text}`, class: event.fault && "fault" },
      h("time", {}, clockTime(event.time), h("small", {}, (event.time % 1).toFixed(3).slice(1, 3))),
      h("b", {}, h(event.fault ? "i.fault" : "i.event"), event.kind),
      h("span", { title: `logged by ${event.node}` }, event.text),
      h(link.href ? "a.source" : "span.source", link, file));
  });
  return h("ol.events", { tabindex: 0, "aria-label": "Events, the newest first" },
    rows,
    events.length > LISTED_MAX && h("li.quiet", {}, `${count(events.length - LISTED_MAX)} older events are not listed.`),
    !rows.length && h("li.quiet", {}, "Nothing has happened yet."));
}
