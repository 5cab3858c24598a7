// The sign in the header of a lab that `mini exercise up` has started: whose rule runs, and how often it was called.

import { count, h } from "./dom.js";
import { lab } from "./lab.js";

/** Describe the sign, or nothing in an ordinary lab. */
export function exerciseSign() {
  if (!lab.exercise) return null;
  const { name, file, calls } = lab.exercise;
  const title = `The servers run on ${file}. A node reads that file again when it starts.`;
  return h("p.exercise", { title, tabindex: 0 }, "Your rule ", h("b", {}, name), `: ${count(calls)} ${calls === 1 ? "call" : "calls"}`);
}
