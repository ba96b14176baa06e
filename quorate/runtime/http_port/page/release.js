// A typed machine's release in force, the replicas with other code, and what a switch waits for.

import { drawLines } from "./dom.js";

const CODE_DIGITS = 8;

/** Fills the card, or hides it if no release is in force. */
export function drawRelease({ release, members }) {
  drawLines("release", release === null ? [] : lines(release, members));
}

function lines(release, members) {
  const minutes = Math.floor(release.mixed_s / 60);
  const found = [`In force: ${name(release)}${minutes ? `; mixed for ${minutes} min` : ""}`];
  for (const { id, node } of members.filter(({ id }) => Object.hasOwn(release.others, id))) {
    const state = node?.release?.provisional ? "; its state is provisional" : "";
    found.push(`${id} has other code: ${name(release.others[id])}${state}`);
    const parts = release.others[id].differs_in ?? [];
    if (parts.length) found.push(`${id} differs in ${parts.join(", ")}`);
  }
  if (release.waits_for) found.push(`A switch waits for ${release.waits_for}`);
  return found;
}

function name({ code, label }) {
  const digits = code.slice(0, CODE_DIGITS);
  return label ? `${label} (code ${digits})` : digits;
}
