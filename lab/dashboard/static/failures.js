// The panel that says why something has failed: the whole text of a refusal, and the end of each dead node's log.

import { h } from "./dom.js";
import { commandOf, lab } from "./lab.js";
import { conditionOf, hasExited, icon } from "./nodes.js";

/** Describe the panel, which is the same in every view.  One entry is unfolded: a refusal, a selected node, or else the first. */
export function failures() {
  const entries = lab.nodes.filter(hasExited).map((node) => ({
    name: node.name,
    title: `${node.name} ${conditionOf(node).words}`,
    text: node.last_lines || "Its log is empty.",
    command: commandOf({ do: "logs", name: node.name }),
  }));
  const refusals = lab.outcome?.ok === false ? [{ name: "last command", title: "The last command has failed", text: lab.outcome.text }] : [];
  const opened = refusals[0] ?? entries.find(({ name }) => lab.selected.includes(name)) ?? entries[0];
  return [...refusals, ...entries].map((entry) => h("details", { key: entry.name, open: entry === opened ? "" : null },
    h("summary", {}, icon({ shape: "exited" }), entry.title),
    h("pre", { tabindex: 0 }, h("span", {}, entry.text)),
    entry.command && h("p.quiet", {}, "The whole log: ", h("code", {}, entry.command))));
}
