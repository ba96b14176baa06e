// The recent events, newest first: those that the members report, and those that this page notices itself.

import { byId, element } from "./dom.js";
import { describe } from "./words.js";
import { isWell } from "./cluster.js";

const MAX_LINES = 150;
const SIGNS = { election: "◆", leader: "★", snapshot: "▣", members: "◎", trouble: "▲", life: "•" };

export class Ticker {
  #noticed = [];
  #well = new Map(); // by member id, whether the member was up at the last check
  #shown = "";

  /** Detects members that stop or resume responding. */
  notice(cluster) {
    for (const member of cluster.members) {
      if (member.standing === "unknown") continue;
      const [was, is] = [this.#well.get(member.id), isWell(member)];
      if (was !== undefined && was !== is) this.#add(member.id, is ? "Returned" : "Missed", member.silentMs === null ? null : cluster.leading?.id);
      this.#well.set(member.id, is);
    }
  }

  /** Shows the newest lines. */
  draw(sources) {
    const lines = [...this.#noticed];
    for (const [id, { events }] of sources) lines.push(...events.map((event) => ({ id, event })));
    lines.sort((a, b) => b.event.at_ms - a.event.at_ms || b.event.number - a.event.number);
    const items = [];
    for (const { id, event } of lines) {
      const words = describe(id, event);
      if (words && items.length < MAX_LINES) items.push([event.at_ms, ...words]);
    }
    const key = JSON.stringify(items);
    if (key === this.#shown) return;
    this.#shown = key;
    byId("ticker").replaceChildren(...items.map(([atMs, family, words]) => line(atMs, family, words)));
  }

  #add(id, event, by) {
    this.#noticed = [...this.#noticed, { id, event: { event, by, at_ms: Date.now(), number: 0 } }].slice(-MAX_LINES);
  }
}

function line(atMs, family, words) {
  const at = new Date(atMs);
  const clock = at.toLocaleTimeString("en-GB");
  return element("li", { class: family }, element("time", { datetime: at.toISOString(), title: at.toLocaleString() }, clock), element("span", { class: "sign", "aria-hidden": "true" }, SIGNS[family]), element("span", {}, words));
}
