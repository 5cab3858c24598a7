// Small pieces of SVG that all views use.  A picture has WIDTH by HEIGHT units, and is scaled to fit.

import { count, h } from "./dom.js";
import { explained } from "./words.js";

export const WIDTH = 940;
export const HEIGHT = 330;
const BOLD_LETTER_WIDTH = 8.25;

/** Draw text.  `style` holds classes of pictures.css.  Text of more than `most` characters is cut, and gets a tooltip. */
export function label(x, y, text, style = "", most = 200) {
  const letters = [...String(text)], cut = letters.length > most;
  return h("text", { x, y, class: style }, cut ? [`${letters.slice(0, most - 1).join("")}…`, h("title", {}, text)] : text);
}

/** Return how many letters of a bold label fit into `width`. */
export function lettersIn(width) {
  return Math.max(4, Math.floor(width / BOLD_LETTER_WIDTH));
}

/** Draw text of our own, in which the words of the glossary are links. */
export function explainedLabel(x, y, text, style = "") {
  return h("text", { x, y, class: style }, explained(text));
}

/** Draw the heading of a part of a picture, with a rule under it and a remark at its right end. */
export function caption(x, y, width, text, remark = "") {
  return h("g.caption", {},
    h("text.small.bold", { x, y }, text),
    label(x + width, y, remark, "small soft end"),
    h("line.rule", { x1: x, x2: x + width, y1: y + 7, y2: y + 7 }));
}

export function box(x, y, width, height, style, radius = 4) {
  return h("rect", { x, y, width: Math.max(0, width), height, rx: radius, class: style });
}

/** Draw a bar that is filled to `share`, a number from 0 to 1. */
export function meter(x, y, width, share, style = "accent") {
  return h("g.meter", {}, box(x, y, width, 6, "track", 3), box(x, y, width * Math.min(1, share || 0), 6, style, 3));
}

/** Draw a large number with its meaning under it. */
export function figure(x, y, value, meaning, style = "") {
  return h("g.figure", {}, label(x, y, value, `large ${style}`), label(x, y + 17, meaning, `small soft ${style}`));
}

/** Draw a number with its noun under it, such as "1 key" or "2 keys". */
export function countedFigure(x, y, number, noun, plural = `${noun}s`, style = "") {
  return figure(x, y, count(number), number === 1 ? noun : plural, style);
}

/** Draw a curve that leaves and arrives level.  With the style "flowing", dots move along it. */
export function wire([x1, y1], [x2, y2], style = "", width = null) {
  const middle = (x1 + x2) / 2, d = `M${x1} ${y1}C${middle} ${y1} ${middle} ${y2} ${x2} ${y2}`;
  return h("path.wire", { d, class: style, style: width && `stroke-width: ${width}` });
}

/** Group shapes, and move them.  If the place changes, they glide there. */
export function at(x, y, attributes, ...children) {
  return h("g.placed", { style: `transform: translate(${x}px, ${y}px)`, ...attributes }, children);
}

/** Return the point at `turn` on a circle around the origin: 0 is the top, and 0.25 is the right. */
export function onCircle(turn, radius) {
  return [radius * Math.sin(turn * 2 * Math.PI), -radius * Math.cos(turn * 2 * Math.PI)];
}

/** Return "1 key" or "2 keys". */
export function several(number, noun, plural = `${noun}s`) {
  return `${count(number)} ${number === 1 ? noun : plural}`;
}

/** Return "8 of 3,000 partitions" if only a part is drawn, and "8 partitions" otherwise. */
export function partOf(shown, total, noun) {
  return shown < total ? `${shown} of ${several(total, noun)}` : several(total, noun);
}
