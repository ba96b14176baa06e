// The cluster's state, merged from member reports. Each member reports on itself, and the leader covers silent members.

import { CONNECTING, LIVE } from "./source.js";

const NO_STATUS = { configuration: { voters: [], outgoing: [], learners: [], witnesses: [] }, followers: [], transport: { connected: {} } };

/** Returns the current view of the cluster. `sources` is keyed by member id; `own` is the id of the member that served this page. */
export function assemble(sources, own) {
  const reporting = [...sources.values()].filter(({ status }) => status && status.role !== "down");
  const live = reporting.filter((source) => source.live).map(({ status }) => status);
  const statuses = live.length ? live : reporting.map(({ status }) => status); // old reports are better than none
  const leading = newest(statuses.filter(({ role }) => role === "leader"));
  const best = newest(statuses) ?? NO_STATUS;
  const led = leading && leading.term >= best.term ? leading : null;
  const basis = led ?? best;
  const cluster = {
    own,
    stale: live.length === 0,
    term: basis.term ?? 0,
    leading: led,
    leader: led?.id ?? basis.leader ?? null,
    teller: basis.id ?? own, // the member that reported this
    commit: max(statuses, "commit_index"),
    end: led?.last_index ?? max(statuses, "last_index"),
    id: basis.cluster ?? null,
    release: basis.release ?? statuses.find(({ release }) => release)?.release ?? null, // a witness reports none
    bucket: basis.bucket ?? statuses.find(({ bucket }) => bucket)?.bucket ?? null, // a rollout may be adding it
  };
  cluster.members = ids(basis, live).map((id) => member(id, basis, cluster, sources));
  return cluster;
}

/** Returns whether a member is known to be up: this page or the leader hears from it. */
export function isWell({ standing }) {
  return standing === "speaks" || standing === "heard";
}

/** Returns whether the stream to a member has failed. */
export function isLost(source) {
  return source !== undefined && source.state !== LIVE && source.state !== CONNECTING;
}

function newest(statuses) {
  return statuses.reduce((best, status) => (best === null || status.term > best.term ? status : best), null);
}

function max(statuses, field) {
  return statuses.length ? Math.max(...statuses.map((status) => status[field])) : null;
}

function ids({ configuration: { voters, outgoing, learners } }, live) {
  const found = new Set([...voters, ...outgoing, ...learners, ...live.map(({ id }) => id)]);
  return [...found].sort((a, b) => a.localeCompare(b, "en", { numeric: true }));
}

function member(id, basis, cluster, sources) {
  const source = sources.get(id);
  const node = source?.live && source.status.role !== "down" ? source.status : null;
  const follower = cluster.leading?.followers.find((each) => each.id === id) ?? null;
  const position = reach(follower?.match_index ?? 0, source?.status?.last_index ?? 0, node !== null);
  return {
    id,
    node,
    source,
    part: part(id, basis.configuration),
    role: role(id, node, cluster),
    standing: standing(id, node, follower, source, basis, cluster.stale),
    stuck: follower?.stuck ?? false,
    // A new leader does not know yet what a member itself does.
    diverged: Boolean(cluster.leading?.diverged?.includes(id) || node?.why_not_ready?.startsWith("it has diverged")),
    silentMs: follower?.silent_ms ?? null,
    position,
    lag: position === null || cluster.end === null ? null : Math.max(0, cluster.end - position),
  };
}

/** Returns a member's log position, from the leader's view and, for a silent member, also from its own last report. */
function reach(match, last, speaks) {
  return (speaks ? match || last : Math.max(match, last)) || null;
}

function part(id, { voters, outgoing, learners, witnesses }) {
  if (witnesses.includes(id)) return "witness";
  if (learners.includes(id)) return "learner";
  if (voters.includes(id)) return "voter";
  return outgoing.includes(id) ? "leaving" : "no member";
}

function role(id, node, { leader }) {
  return node?.role ?? (id === leader ? "leader" : "follower");
}

/** Who hears from a member: this page ("speaks"), only other members ("heard"), nobody ("missed"), or "unknown". */
function standing(id, node, follower, source, basis, stale) {
  if (node) return "speaks";
  if (stale) return "missed";
  if (follower?.heard) return "heard";
  if (follower && follower.silent_ms > basis.election_timeout_ms) return "missed";
  if (basis.leader === id) return "heard"; // its followers will report it if they lose contact
  if (isLost(source)) return "missed";
  return basis.transport?.connected?.[id] === false ? "missed" : "unknown";
}
