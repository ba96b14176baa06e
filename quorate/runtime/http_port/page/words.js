// Human-readable text for events and states.

/** Returns the role of a member in a few words. */
export function roleInWords({ role, part, standing }) {
  if (standing === "missed") return "not responding";
  if (standing === "unknown") return part === "voter" ? "member" : part;
  if (role === "pre-candidate") return "pre-candidate";
  if (role === "follower" && part !== "voter") return part;
  return part === "witness" ? `${role}, witness` : role;
}

/** Returns a shape for each role, so that colours are not needed. */
export function sign({ role, part, standing }) {
  if (standing === "missed") return "✕";
  if (role === "leader") return "★";
  if (role === "candidate" || role === "pre-candidate") return "◆";
  if (part === "learner") return "◇";
  return part === "witness" ? "□" : "●";
}

/** Shortens an id, and keeps the part that tells it from the other members' ids, such as a pod's ordinal. */
export function short(id, members, letters = 18) {
  if (id.length <= letters) return id;
  const others = members.filter((other) => other.id !== id);
  let shared = 0; // the longest prefix that another id has too
  while (shared < id.length && others.some((other) => other.id.startsWith(id.slice(0, shared + 1)))) shared += 1;
  const start = (others.length ? shared : id.length) - Math.floor(letters / 2);
  if (start <= 0) return `${id.slice(0, letters - 1)}…`;
  return start + letters > id.length ? `…${id.slice(1 - letters)}` : `…${id.slice(start, start + letters - 2)}…`;
}

/** Formats an age, using a single unit. */
export function ago(ms) {
  return ms < 950 ? "now" : `${duration(ms)} ago`;
}

/** Formats a length of time in a suitable unit. */
export function duration(ms) {
  if (ms < 90_000) return `${Math.round(Math.max(0, ms) / 1000)} s`;
  if (ms < 5_400_000) return `${Math.round(ms / 60_000)} min`;
  if (ms < 172_800_000) return `${Math.round(ms / 3_600_000)} h`;
  return `${Math.round(ms / 86_400_000)} days`;
}

/** Formats a byte count in a suitable unit. */
export function size(bytes) {
  let unit = 0;
  for (; bytes >= 1024 && unit < 4; unit += 1) bytes /= 1024;
  return `${bytes.toFixed(unit && bytes < 100 ? 1 : 0)} ${["B", "KiB", "MiB", "GiB", "TiB"][unit]}`;
}

/** Formats an integer with thousands separators. */
export function number(value) {
  return value === null || value === undefined ? "–" : value.toLocaleString("en");
}

/** Formats ids as an English list. */
export function row(ids) {
  return ids.length < 2 ? ids.join("") : `${ids.slice(0, -1).join(", ")} and ${ids.at(-1)}`;
}

const CAMPAIGNS = {
  "pre-vote": (id, { term }) => `${id} hears no leader, and asks for pre-votes for term ${term}`,
  vote: (id, { term }) => `${id} stands for election in term ${term}`,
  transfer: (id, { term }) => `${id} was asked to take over, and stands for election in term ${term}`,
};

// [family, sentence] by event; null if another event conveys the same information better.
const EVENTS = {
  Started: (id) => ["life", `${id} has started`],
  Ending: (id) => ["life", `${id} is shutting down`],
  Missed: (id, { by }) => ["trouble", by ? `${id} does not respond to ${by}` : `${id} cannot be reached from this page`],
  Returned: (id) => ["life", `${id} responds again`],
  RoleChanged: (id, { role, leader, term }) => (role === "follower" && leader ? ["leader", `${id} follows ${leader} in term ${term}`] : null),
  CampaignBegun: (id, event) => ["election", (CAMPAIGNS[event.kind] ?? CAMPAIGNS.vote)(id, event)],
  CampaignWon: (id, { term, voters }) => ["leader", `${id} is elected in term ${term}, by ${row(voters)}`],
  CampaignLost: (id, { term, reason }) => ["election", `${id} gives up its campaign for term ${term}: ${reason}`],
  LeadershipLost: (id, { term, reason }) => ["leader", `${id} no longer leads in term ${term}: ${reason}`],
  TransferBegun: (id, { target }) => ["leader", `${id} transfers leadership to ${target}`],
  TransferEnded: (id, { target, succeeded }) => ["leader", succeeded ? `${id} has transferred leadership to ${target}` : `${id} could not transfer leadership to ${target}`],
  SnapshotTaken: (id, { index }) => ["snapshot", `${id} has taken a snapshot up to entry ${number(index)}`],
  SnapshotFailed: (id, { reason }) => ["trouble", `${id} failed to take a snapshot: ${reason}`],
  SnapshotOffered: (id, { follower, index }) => ["snapshot", `${id} sends ${follower} a snapshot up to entry ${number(index)}`],
  DownloadBegun: (id, { leader, index }) => ["snapshot", `${id} receives a snapshot up to entry ${number(index)} from ${leader}`],
  DownloadRefused: (id, { index }) => ["trouble", `${id} discards the received part of the snapshot up to entry ${number(index)}`],
  SnapshotInstalled: (id, { index }) => ["snapshot", `${id} has installed a snapshot up to entry ${number(index)}`],
  RestoreProgress: (id, { taken_bytes: taken, size_bytes: size }) => ["snapshot", `${id} is restoring its state machine: ${Math.floor((100 * taken) / size)} % of ${number(size)} bytes`],
  ChangeBegun: (id, { target }) => ["members", `${id} starts a membership change to ${members(target)}`],
  ConfigurationChanged: (id, { configuration, index }) => ["members", `${id} uses the membership from entry ${number(index)}: ${members(configuration)}`],
  CaughtUp: (id, { member }) => ["members", `${member} has caught up with ${id}`],
  ChangeEnded: (id, { reason }) => (reason ? ["trouble", `the membership change has failed: ${reason}`] : ["members", `${id} has completed the membership change`]),
  FeatureLevelRaised: (id, { feature_level: level }) => ["members", `${id} uses feature level ${level}`],
  FollowerHealth: (id, { follower, stuck }) => (stuck ? ["trouble", `${follower} makes no progress, reports ${id}`] : ["life", `${follower} makes progress again, reports ${id}`]),
  AcknowledgedLost: (id, { follower, replace }) => ["trouble", `${follower} has lost entries that it had acknowledged${replace ? ": remove it, and add it again" : ""}`],
  Refused: (id, { by }) => ["trouble", `${id} is refused by ${by}: its id belongs to another data directory`],
  StorageFault: (id, { reason }) => ["trouble", `the storage of ${id} has failed: ${reason}`],
  SpaceChanged: (id, { full }) => (full ? ["trouble", `the disk of ${id} is full`] : ["life", `the disk of ${id} has space again`]),
};

/** Returns the family and the sentence for an event of a node; null if it is not worth a line. */
export function describe(id, event) {
  return EVENTS[event.event] ? EVENTS[event.event](id, event) : ["life", `${id}: ${event.event}`];
}

function members({ voters, outgoing, learners, witnesses }) {
  const parts = [voters.map((id) => (witnesses.includes(id) ? `${id} (witness)` : id)).join(" ")];
  if (outgoing.length) parts.push(`with ${outgoing.join(" ")} until the change is complete`);
  if (learners.length) parts.push(`learners: ${learners.join(" ")}`);
  return parts.join("; ");
}
