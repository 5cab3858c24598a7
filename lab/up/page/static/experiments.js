// The experiments of a view.  One is open at a time: it says what to expect, and has the button that does it.

import { commandButton } from "./buttons.js";
import { h } from "./dom.js";
import { lab } from "./lab.js";

/** Describe a list of {title, expect, wish}.  An experiment can be run if all the nodes in its wish are healthy. */
export function experiments(view, list) {
  const healthy = (name) => lab.nodes.some((node) => node.name === name && node.state === "running" && !node.cut);
  return [
    h("h2", {}, "Experiments"),
    list.map(({ title, expect, wish }, index) => {
      const name = wish.name || "NODE";
      return h("details", { key: `${view} ${title}`, name: "experiment", open: index ? null : "" },
        h("summary", {}, title),
        h("p.quiet", {}, expect),
        commandButton("Run", { ...wish, name }, name.split(" ").every(healthy)));
    }),
  ];
}
