// The entry point: connects to the members, and redraws the page when a member reports a change.

import { assemble } from "./cluster.js";
import { byId, element, link, printable, say } from "./dom.js";
import { drawBars } from "./bars.js";
import { drawBucket } from "./bucket.js";
import { drawRelease } from "./release.js";
import { drawRing } from "./ring.js";
import { drawStore, queuesWithDead } from "./store.js";
import { fillTable } from "./table.js";
import { Rate } from "./rate.js";
import { BUSY, ENDED, LIVE, SILENT, Source } from "./source.js";
import { Ticker } from "./ticker.js";
import { verdict } from "./verdict.js";
import { number, row } from "./words.js";

const FLOW_MS = 1500; // how long the replication animation plays after a commit
const SIGNS = { well: "✓", care: "▲", grave: "✕" };

const home = new Source("", changed);
const sources = new Map(); // by member id, once the id is known
const ticker = new Ticker();
const rate = new Rate();
let [due, flowedAt, commit] = [false, -Infinity, null];

function changed() {
  if (due) return;
  due = true;
  requestAnimationFrame(show);
  setTimeout(show, 250); // a page in the background gets no animation frames
}

function show() {
  if (!due) return;
  due = false;
  meet();
  const now = performance.now();
  const cluster = assemble(sources, home.status?.id ?? "");
  if (cluster.commit !== null) {
    if (commit !== null && cluster.commit > commit) flowedAt = now;
    commit = cluster.commit;
    rate.note(Date.now(), commit);
  }
  ticker.notice(cluster);
  drawAll(cluster, now);
  window.quorate = { cluster, sources };
}

/** Connects to every member whose page address is known. */
function meet() {
  if (!home.status) return;
  sources.set(home.status.id, home);
  for (const [id, address] of Object.entries(home.status.http_peers)) {
    if (!sources.has(id) && isOwnPlace()) sources.set(id, new Source(`http://${address}`, changed));
  }
}

/** Returns whether this page's origin is the one in --http-peers: the other members reject any other origin. */
function isOwnPlace() {
  const known = home.status.http_peers[home.status.id];
  return known !== undefined && `http://${known}`.toLowerCase().replace(/:80$/, "") === location.origin;
}

function drawAll(cluster, now) {
  const { weight, words } = verdict(cluster, queuesWithDead(sources));
  byId("verdict").className = weight;
  say(byId("verdict").querySelector(".sign"), SIGNS[weight]);
  say(byId("verdict").querySelector(".words"), words);
  document.title = `${SIGNS[weight]} ${cluster.leader ? `${printable(cluster.leader)} leads` : "no leader"}, term ${cluster.term} · Quorate`;
  document.body.classList.toggle("stale", cluster.stale);
  say(byId("cluster"), cluster.id ? `cluster ${cluster.id.slice(0, 8)}` : "");
  notice();
  drawRelease(cluster);
  drawBucket(cluster);
  drawRing(cluster, now - flowedAt < FLOW_MS);
  figures(cluster);
  rate.draw(Date.now());
  drawBars(cluster);
  fillTable(cluster);
  drawStore(sources);
  ticker.draw(sources);
  footer();
}

function figures({ leading }) {
  const applied = leading ?? home.status;
  say(byId("committed"), number(commit));
  say(byId("applied"), number(applied?.applied_index));
  say(byId("applied-by"), applied ? ` by ${applied.id}` : "");
}

/** Shows a notice if this page cannot reach its own member, or the other members. */
function notice() {
  const box = byId("notice");
  const parts = home.state === LIVE || !home.status ? elsewhere() : lost();
  box.hidden = parts.length === 0;
  const text = element("p", {}, ...parts).textContent;
  if (box.textContent !== text) box.replaceChildren(...parts);
}

const WHY = {
  [BUSY]: "is already serving the maximum number of pages.",
  [ENDED]: "has shut down.",
  [SILENT]: "has been silent for a while: it may hang, or the network may be slow.",
};

function lost() {
  const id = home.status.id;
  const others = [...sources].filter(([, source]) => source !== home && source.live);
  const why = WHY[home.state] ?? "cannot be reached.";
  const sentence = `${id}, which served this page, ${why} The page keeps trying. `;
  if (!others.length) return [sentence];
  const links = others.flatMap(([other, { base }], i) => [i ? ", " : "", link(base, other)]);
  return [sentence, `This is what ${row(others.map(([other]) => other))} can see. Their pages: `, ...links, "."];
}

function elsewhere() {
  const address = home.status?.http_peers[home.status.id];
  if (!address || isOwnPlace()) return [];
  return ["To see the other members, open this page at its address in --http-peers: ", link(`http://${address}`, address), "."];
}

function footer() {
  if (!home.status) return;
  const { id, version, http_peers: peers } = home.status;
  const alone = Object.keys(peers).length ? "" : " Start the members with --http-peers to see all of them here.";
  say(byId("source"), `Served by ${id}, Quorate ${version}. This page is read-only.${alone}`);
}

changed();
setInterval(changed, 1000); // keep the displayed ages current
