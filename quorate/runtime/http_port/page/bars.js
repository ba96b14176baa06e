// Each member's log position. All bars cover the same tail of the log, long enough to include the slowest member.

import { byId, element, printable, say } from "./dom.js";
import { number, short } from "./words.js";

const LEAST_SHOWN = 64; // entries

/** Draws a bar for every member whose log position is known. */
export function drawBars({ members, end, commit, leader }) {
  const known = members.filter(({ lag }) => lag !== null);
  const shown = stretch(Math.max(0, ...known.map(({ lag }) => lag)), end ?? 0);
  say(byId("scale"), known.length ? `the last ${number(shown)} entries` : "");
  const committed = end === null ? null : Math.max(0, 1 - (end - commit) / shown);
  byId("bars").replaceChildren(...members.map((member) => bar(member, short(member.id, members), shown, committed, member.id === leader)));
}

function stretch(lag, end) {
  let shown = LEAST_SHOWN;
  while (shown < lag * 1.15 && shown < end) shown *= 2;
  return shown;
}

function bar(member, name, shown, committed, leads) {
  const share = member.lag === null ? 0 : Math.max(0, 1 - member.lag / shown);
  const words = lagInWords(member, leads);
  const missed = member.standing === "missed";
  const fill = element("span", { class: "fill" });
  fill.style.width = `${(100 * share).toFixed(2)}%`;
  const track = element("span", { class: "track", "aria-hidden": "true" }, fill);
  if (committed !== null && member.lag !== null) {
    const mark = element("span", { class: "commit" });
    mark.style.left = `${(100 * committed).toFixed(2)}%`;
    track.append(mark);
  }
  return element("li", { class: missed ? "missed" : leads ? "leader" : "" }, element("b", { title: printable(member.id) }, name), track, element("span", { class: "lag" }, words));
}

/** Returns how far a member is behind, in words. */
export function lagInWords({ lag, stuck, standing }, leads) {
  if (leads) return "leads";
  if (lag === null) return standing === "missed" ? "not responding" : "unknown";
  if (lag === 0) return standing === "missed" ? "was up to date" : "up to date ✓";
  return `${stuck && standing !== "missed" ? "▲ " : ""}${number(lag)} behind`;
}
