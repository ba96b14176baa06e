// The store's queues, schedules and groups of evictable keys, with those that need attention first.

import { byId, element, say } from "./dom.js";
import { ago, duration, number, size } from "./words.js";

const MAX_ROWS = 12;
const LATE_MS = 5_000; // a tick takes a moment to be claimed

/** Fills the cards, and hides one that has nothing to show. */
export function drawStore(sources) {
  const source = freshest(sources);
  const { queues = [], schedules = [], groups = [], wall_ms: wallMs } = source?.status ?? {};
  // By the member's clock, since the browser's may be off. Ages stop growing when the member falls silent.
  const now = wallMs ? wallMs + (source.live ? performance.now() - source.heardAt : 0) : Date.now();
  const isLate = ({ next }) => now - Date.parse(next) > LATE_MS;
  fill("queues", [...queues].sort((a, b) => b.dead - a.dead || b.ready - a.ready || b.running - a.running), (queue) => queueCells(queue, now));
  fill("schedules", [...schedules].sort((a, b) => b.failed - a.failed || isLate(b) - isLate(a)), (schedule) => scheduleCells(schedule, now));
  fill("groups", [...groups].sort((a, b) => b.losses - a.losses || b.bytes - a.bytes), groupCells);
}

/** Returns the queues that have dead letters. */
export function queuesWithDead(sources) {
  return (freshest(sources)?.status.queues ?? []).filter(({ dead }) => dead > 0);
}

/** Returns the source with the latest state. A witness has none. */
function freshest(sources) {
  const replicas = [...sources.values()].filter(({ status }) => status?.applied_index && !status.made_as_witness);
  const hasQueues = ({ status }) => "queues" in status;
  return replicas.sort((a, b) => b.live - a.live || hasQueues(b) - hasQueues(a) || b.status.applied_index - a.status.applied_index)[0];
}

function fill(id, items, cells) {
  byId(`${id}-card`).hidden = items.length === 0;
  say(byId(`${id}-shown`), items.length > MAX_ROWS ? `${MAX_ROWS} of ${number(items.length)}` : "");
  const rows = items.slice(0, MAX_ROWS).map((item) => element("tr", {}, element("th", { scope: "row" }, item.name), ...cells(item)));
  const body = element("tbody", {}, ...rows);
  // An unchanged table keeps its selection, so that a name can be copied.
  if (!byId(id).tBodies[0].isEqualNode(body)) byId(id).tBodies[0].replaceWith(body);
}

function queueCells({ ready, delayed, running, dead, oldest_ms: oldestMs }, now) {
  const counts = [ready, delayed, running].map((count) => cell(number(count)));
  return [...counts, cell(number(dead), dead > 0 && "grave"), cell(oldestMs ? duration(now - oldestMs) : "–")];
}

function scheduleCells({ when, last, failed, failures, next, running, succeeded }, now) {
  const success = succeeded ?? (failed ? null : last); // release 0.3 records only when the tick was due
  const since = success ? ago(now - Date.parse(success)) : "–";
  const recovered = failures ? `${since} (${number(failures)} given up)` : since;
  return [cell(when), failed ? cell(success ? `${since} (failing)` : "failing", "grave") : cell(recovered), tickCell(now - Date.parse(next), running)];
}

function tickCell(lateMs, running) {
  if (lateMs > LATE_MS) return cell(running ? `running, due ${ago(lateMs)}` : `${duration(lateMs)} late`, "care");
  if (running) return cell("running");
  return cell(lateMs < 0 ? `in ${duration(-lateMs)}` : "due");
}

function groupCells({ bytes, budget, shares_budget: isShared, evictions, losses, loss_kind: kind }) {
  const lost = losses ? cell(`${kind}: ${number(losses)}`, "care") : cell("–");
  return [cell(size(bytes)), cell(isShared ? `${size(budget)}, shared` : size(budget)), cell(number(evictions)), lost];
}

function cell(text, weight = null) {
  return element("td", { class: weight }, text);
}
