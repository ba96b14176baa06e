// The state of the cluster in one line.

import { isLost, isWell } from "./cluster.js";
import { duration, number, row } from "./words.js";

const STALLED_S = 15 * 60; // a rollout that stays mixed for this long is a problem, as in the log and the alert
const UNSAVED_S = 15 * 60; // and so is a change that no backup has for this long, as in the alert

/** Returns the line and its severity: "well", "care" or "grave". `queues` are those with dead letters. */
export function verdict(cluster, queues) {
  if (!cluster.term && !cluster.members.length) return { weight: "care", words: "Connecting …" };
  if (cluster.stale) return { weight: "grave", words: "No member can be reached; this is the last known state" };
  if (!cluster.leader) return electing(cluster);
  const says = cluster.leading ? "" : `, says ${cluster.teller}`;
  const leads = `${cluster.leader} leads in term ${cluster.term}${says}`;
  const troubles = [...troubled(cluster), ...deadLetters(queues)];
  const diverged = cluster.members.filter((member) => member.diverged).map(({ id }) => id);
  if (diverged.length) return { weight: "grave", words: [`Replicas have diverged: the state of ${row(diverged)} differs`, leads, ...troubles].join("; ") };
  if (troubles.length) return { weight: "care", words: `${leads}; ${troubles.join("; ")}` };
  return { weight: "well", words: cluster.leading ? `All is well: ${leads}` : leads };
}

function electing({ term, members }) {
  if (members.every(({ part }) => part === "no member")) return { weight: "care", words: "This node is waiting to be added to a cluster" };
  const candidates = members.filter(({ role, standing }) => standing === "speaks" && role === "candidate").map(({ id }) => id);
  const who = candidates.length ? `: ${row(candidates)} asks for votes` : "";
  return { weight: "grave", words: `No leader in term ${term}${who}` };
}

function deadLetters(queues) {
  if (!queues.length) return [];
  const count = queues.reduce((sum, { dead }) => sum + dead, 0);
  const where = queues.length === 1 ? "1 queue has" : `${number(queues.length)} queues have`;
  return [`${where} ${number(count)} dead ${count === 1 ? "letter" : "letters"}`];
}

function troubled({ members, release, bucket }) {
  const found = [];
  const named = (test, is, are) => {
    const ids = members.filter(test).map(({ id }) => id);
    if (ids.length) found.push(`${row(ids)} ${ids.length === 1 ? is : are}`);
  };
  named((member) => !isWell(member) && member.standing !== "unknown", "does not respond", "do not respond");
  named(({ stuck, standing }) => stuck && standing !== "missed", "makes no progress", "make no progress");
  named(({ node }) => node?.disk_full, "has a full disk", "have full disks");
  named(({ node }) => node?.refused_by, "is refused by the others", "are refused by the others");
  named(({ node }) => node?.removed, "was removed from the cluster", "were removed from the cluster");
  named(({ id }) => release?.mixed_s >= STALLED_S && Object.hasOwn(release.others, id), "still has other code", "still have other code");
  named(({ node }) => node?.bucket?.problem, "has a problem with the bucket", "have problems with the bucket");
  if (bucket?.unsaved_s > UNSAVED_S) found.push(`changes have been unsaved for ${duration(1000 * bucket.unsaved_s)}`);
  const unread = members.filter(({ standing, source }) => standing === "heard" && isLost(source)).map(({ id }) => id);
  if (unread.length) found.push(`the page of ${row(unread)} cannot be reached`);
  return found;
}
