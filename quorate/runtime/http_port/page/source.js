// One member's event stream, which is reopened whenever it ends.

const SILENT_MS = 12_000; // a node sends something every five seconds, even if nothing happens
const RETRY_MS = 2_000; // for cases in which the browser does not retry
const MAX_EVENTS = 400;

/** The states of a source, from the best to the worst. */
export const LIVE = "live";
export const CONNECTING = "connecting";
export const SILENT = "silent";
export const BUSY = "busy";
export const ENDED = "ended";
export const LOST = "lost";

export class Source {
  /** `base` is the URL of the member's page, without the trailing slash; `changed` is called when there is something new. */
  constructor(base, changed) {
    this.base = base;
    this.status = null;
    this.events = [];
    this.heardAt = 0; // by performance.now()
    this.lostAt = 0;
    this.#changed = changed;
    this.#open();
  }

  #changed;
  #stream = null;
  #state = CONNECTING;
  #seen = { run: "", number: 0 };

  /** The state of the stream. */
  get state() {
    return this.#state === LIVE && performance.now() - this.heardAt > SILENT_MS ? SILENT : this.#state;
  }

  /** Whether the last status is current. */
  get live() {
    return this.state === LIVE;
  }

  #open() {
    this.#stream = new EventSource(`${this.base}/events`);
    this.#stream.addEventListener("status", ({ data }) => {
      this.status = JSON.parse(data);
      this.heardAt = performance.now();
      this.#turn(LIVE);
    });
    this.#stream.addEventListener("happened", ({ data, lastEventId }) => this.#take(JSON.parse(data), lastEventId));
    this.#stream.addEventListener("end", () => {
      this.#turn(ENDED);
      this.#again();
    });
    this.#stream.addEventListener("error", () => this.#failed());
  }

  #take(events, id) {
    const run = id.split(".")[0];
    const known = run === this.#seen.run ? this.#seen.number : 0;
    const fresh = events.filter(({ number }) => number > known);
    if (!fresh.length) return;
    this.#seen = { run, number: fresh.at(-1).number };
    this.events = [...this.events, ...fresh].slice(-MAX_EVENTS);
    this.#changed();
  }

  #failed() {
    if (this.#state !== ENDED && this.#state !== BUSY) this.#turn(LOST);
    if (this.#stream.readyState !== EventSource.CLOSED) return; // the browser retries by itself
    this.#askWhy();
    this.#again();
  }

  /** Finds out why a stream was refused: a node that still answers /livez has too many pages connected. */
  async #askWhy() {
    const lives = await fetch(`${this.base}/livez`).then(({ ok }) => ok, () => false);
    if (this.#state !== LIVE) this.#turn(lives ? BUSY : LOST);
  }

  #again() {
    this.#stream.close();
    setTimeout(() => this.#open(), RETRY_MS);
  }

  #turn(state) {
    if (state === LIVE) this.lostAt = 0;
    else if (!this.lostAt) this.lostAt = performance.now();
    this.#state = state;
    this.#changed();
  }
}
