// Shows the tooltips to the keyboard too.  A browser shows them only under the mouse.
//
// A picture can have fifty parts with a tooltip.  Tab passes them by, and the arrow keys Down and Up step through them.

import { focusOn } from "./dom.js";

const tip = document.querySelector("#tooltip");
const GAP_PX = 6;

function tooltipOf(element) {
  const ofButton = element.matches("button") && element.querySelector("[title]")?.title;
  return element.getAttribute("title") || element.querySelector(":scope > title")?.textContent || ofButton;
}

/** Show the tooltip of the element that has the keyboard's focus, or hide the last one.  Call it after each redraw too. */
export function showTooltip() {
  const element = document.activeElement;
  const text = element.matches(":focus-visible") && tooltipOf(element);
  tip.hidden = !text;
  if (!text) return;
  tip.textContent = text;
  const { left, top } = element.getBoundingClientRect();
  tip.style.left = `${Math.max(0, Math.min(left, innerWidth - tip.offsetWidth - GAP_PX))}px`;
  tip.style.top = `${Math.max(0, top - tip.offsetHeight - GAP_PX)}px`;
}

addEventListener("focusin", showTooltip);
addEventListener("focusout", showTooltip);
addEventListener("keydown", (event) => {
  const picture = event.target.closest(".picture");
  const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
  if (!picture || !step) return;
  const stops = [...picture.querySelectorAll(":has(> title)")].filter(tooltipOf);
  if (!stops.length) return;
  event.preventDefault();
  focusOn(stops.at((stops.indexOf(event.target) + step) % stops.length));
});
