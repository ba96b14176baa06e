// The cluster's bucket: how old its newest backup is, what that lacks, and each member's problem with it.

import { drawLines } from "./dom.js";
import { duration } from "./words.js";

/** Fills the card, or hides it if no member has a bucket. */
export function drawBucket({ bucket, members }) {
  drawLines("bucket", bucket === null ? [] : lines(bucket, members));
}

function lines({ url, backup_age_s: age, unsaved_s: unsaved }, members) {
  const newest = age === null ? "no backup is known" : `the newest backup is ${duration(1000 * age)} old`;
  const saved = age === null ? [] : ["No changes are unsaved"];
  const changes = unsaved ? [`Changes have been unsaved for ${duration(1000 * unsaved)}`] : saved;
  const failing = members.filter(({ node }) => node?.bucket?.problem);
  return [`${url}: ${newest}`, ...changes, ...failing.map(({ id, node }) => `${id}: ${node.bucket.problem}`)];
}
