// Links to the chapters and to the glossary.  The lab serves both itself (reading.py), so they need no network.

import { h } from "./dom.js";

/** For each anchor in GLOSSARY.md, the words that lead to it. */
export const WORDS = {
  "acknowledged": /acknowledged|confirmed/,
  "controller": /controller/,
  "duplicated": /duplicated/,
  "fence": /fence[sd]?/,
  "high-watermark": /(?:high )?watermark/,
  "hint": /hints?/,
  "in-sync-replicas": /in[ -]sync|ISR/,
  "leader-epoch": /leader epoch/, // sentinels, Redis Cluster and brokers have other epochs
  "lost": /(?<=^|(?:is|are|order) )lost/,
  "quorum": /quorum(?! queue)/,
  "redelivered": /redelivered/,
  "sentinel": /sentinels?/,
  "siblings": /siblings/,
};
const ANY_WORD = new RegExp(`\\b(${Object.values(WORDS).map(({ source }) => source).join("|")})\\b(?![-_])`, "i");

/** Return the label for a field of the traffic's JSON. */
export function labelOf(field) {
  return field === "doubled" ? "duplicated" : field;
}

function link(place, words, style) {
  return h("a", { class: style, href: `read/${place}`, target: "reading" }, words);
}

export function glossaryLink(anchor, words) {
  return link(`GLOSSARY.md#${anchor}`, words, "word");
}

/** Describe a text in which the words of the glossary are links.  It can stand in HTML and in SVG. */
export function explained(text) {
  return text.split(ANY_WORD).map((part, index) => {
    const anchor = index % 2 && Object.keys(WORDS).find((each) => new RegExp(`^(?:${WORDS[each].source})$`, "i").test(part));
    return anchor ? glossaryLink(anchor, part) : part;
  });
}

/** Describe the link to a paragraph such as "learn/4-dynamo.md#a-node-crashes-hinted-handoff". */
export function chapterLink(paragraph) {
  return link(paragraph, `Read more in chapter ${paragraph.match(/\d+/)} ›`, "chapter");
}
