// The rate of committed entries: a number, and a sparkline of the last minute.

import { byId, drawn, say } from "./dom.js";
import { number } from "./words.js";

const SECONDS = 60;
const [WIDTH, HEIGHT] = [300, 44];

export class Rate {
  #samples = []; // [second, commit index at its end], one for each second with a report

  /** Records the commit index at a time in milliseconds. */
  note(nowMs, commit) {
    const second = Math.floor(nowMs / 1000);
    const last = this.#samples.at(-1);
    if (last && commit < last[1]) this.#samples = []; // the commit index went back, so this is a different cluster
    if (this.#samples.at(-1)?.[0] === second) this.#samples.at(-1)[1] = commit;
    else this.#samples.push([second, commit]);
    while (this.#samples.length > 1 && this.#samples[1][0] < second - SECONDS) this.#samples.shift();
  }

  /** Returns the entries committed in each of the last seconds; the newest full second comes last. */
  counts(nowMs) {
    const now = Math.floor(nowMs / 1000);
    const counts = new Array(SECONDS).fill(0);
    let before = this.#samples[0]?.[1] ?? 0;
    for (const [second, commit] of this.#samples) {
      const place = SECONDS - (now - second);
      if (place >= 0 && place < SECONDS) counts[place] = commit - before;
      before = commit;
    }
    return counts;
  }

  /** Draws the number and the sparkline. */
  draw(nowMs) {
    const counts = this.counts(nowMs);
    const recent = counts.slice(-3);
    say(byId("rate"), number(Math.round(recent.reduce((sum, count) => sum + count, 0) / recent.length)));
    const top = Math.max(10, ...counts);
    const points = counts.map((count, i) => `${((i * WIDTH) / (SECONDS - 1)).toFixed(1)},${(HEIGHT - 2 - (count * (HEIGHT - 6)) / top).toFixed(1)}`);
    byId("rates").replaceChildren(
      drawn("polygon", { class: "area", points: `0,${HEIGHT} ${points.join(" ")} ${WIDTH},${HEIGHT}` }),
      drawn("polyline", { class: "line", points: points.join(" ") }),
    );
  }
}
