// The filter: selected kinds, selected nodes, and search results.

import { KINDS } from "./kinds.js";
import { countUpTo } from "./run.js";
import { searchable } from "./words.js";

/** The filter of a run. `shown` lists the events that pass it, `found` those that match the search as well. */
export function makeFilter(run, changed) {
  const filter = { on: KINDS.map(() => true), nodes: new Set(), query: "", shown: null, found: null, matched: null };

  const passes = (number) =>
    filter.on[run.kinds[number]] && (filter.nodes.size === 0 || filter.nodes.has(run.nodes[number]) || filter.nodes.has(run.others[number]) || run.nodes[number] < 0);

  const update = () => {
    const shown = [];
    for (let number = 0; number < run.events.length; number++) if (passes(number)) shown.push(number);
    filter.shown = Int32Array.from(shown);
    filter.found = filter.matched === null ? null : filter.shown.filter((number) => filter.matched[number]);
    changed();
  };

  filter.toggleKind = (kind) => {
    filter.on[kind] = !filter.on[kind];
    update();
  };
  filter.toggleNode = (lane) => {
    if (!filter.nodes.delete(lane)) filter.nodes.add(lane);
    update();
  };
  /** Whether a flight (one transmission of a message) passes the filter. */
  filter.showsFlight = (messages, row) =>
    filter.on[messages.family[row]] && (filter.nodes.size === 0 || filter.nodes.has(messages.from[row]) || filter.nodes.has(messages.to[row]));
  /** Searches for events that contain every word; `field=value` matches the exact value. */
  filter.search = (query) => {
    filter.query = query;
    const words = query.toLowerCase().split(/\s+/).filter(Boolean).map((word) => (word.includes("=") ? ` ${word} ` : word));
    if (words.length === 0) filter.matched = null;
    else {
      filter.matched = new Uint8Array(run.events.length);
      for (let number = 0; number < run.events.length; number++) {
        const text = searchable(run, number);
        filter.matched[number] = words.every((word) => text.includes(word)) ? 1 : 0;
      }
    }
    update();
  };
  /** The event `by` positions after (or before) another one in a list; the default list is all shown events. */
  filter.step = (number, by, among = filter.shown) => {
    const place = countUpTo(among, by > 0 ? number : number - 1) + (by > 0 ? by - 1 : by);
    return among.length ? among[Math.min(Math.max(place, 0), among.length - 1)] : number;
  };
  update();
  return filter;
}
