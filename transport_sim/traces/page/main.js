// Entry point: creates the scene with its cursor, and connects all parts of the page.

import { drawDiagram, layOut, ROOMY } from "./diagram.js";
import { makeFilter } from "./filter.js";
import { addControls } from "./controls.js";
import { addKeys } from "./keys.js";
import { makeLanes } from "./lanes.js";
import { drawOverlay } from "./overlay.js";
import { makeOverview } from "./overview.js";
import { prepare, readTheme } from "./paint.js";
import { doing, makeDetails, makeList, makeStates } from "./panels.js";
import { makePlayer } from "./player.js";
import { addPointer } from "./pointer.js";
import { countUpTo, eventAt, makeRun } from "./run.js";
import { ROLE_GLYPHS } from "./kinds.js";
import { makeView, writeTime } from "./view.js";
import { sentence } from "./words.js";

const $ = (id) => document.getElementById(id);
const BEFORE_VIOLATION = 140; // events in view when the page opens
const AROUND_ELECTION = [30, 60]; // events in view before and after an election

const run = makeRun(JSON.parse($("trace").textContent));
const scene = {
  run, lanes: makeLanes(run), theme: readTheme(), version: 0, hover: -1, density: false,
  cursor: { number: -1, time: 0 },
  frames: { drawn: 0, lastMs: 0 }, // duration of the last frame
  firstRow: (send) => countUpTo(run.messages.send, send - 1), // rows are sorted by the time of sending
};
let [viewMoved, cursorMoved, asked] = [true, true, 0];

/** Requests a redraw; several changes are coalesced into one frame. */
function ask(what) {
  if (what === "view") viewMoved = true;
  if (what === "cursor") cursorMoved = true;
  if (asked === 0) asked = requestAnimationFrame(draw);
}

scene.view = makeView(run.lastTime, () => ask("view"));
scene.filter = makeFilter(run, () => {
  scene.version += 1;
  ask("view");
  ask("cursor");
});
scene.ask = ask;

/** Moves the cursor to an event, and the diagram with it if necessary. */
scene.goTo = (number, follow = true) => {
  scene.cursor = { number, time: number < 0 ? 0 : run.times[number] };
  if (follow) scene.view.follow(scene.cursor.time);
  ask("cursor");
};
/** Moves the cursor to a time, after all events up to that time. */
scene.goToTime = (time, follow = true) => {
  const within = Math.min(Math.max(time, 0), run.lastTime);
  scene.cursor = { number: eventAt(run, within), time: within };
  if (follow) scene.view.follow(within);
  ask("cursor");
};

const nodes = run.ids.map((id, lane) => {
  const button = document.createElement("button");
  button.type = "button";
  button.className = "node";
  button.ariaPressed = "false";
  button.title = `Show only the messages of ${id}, or all`;
  const [glyph, name, note] = ["span", "b", "small"].map((tag) => document.createElement(tag));
  glyph.className = "glyph";
  glyph.ariaHidden = "true";
  name.textContent = id;
  button.append(glyph, name, note);
  button.addEventListener("click", () => {
    scene.filter.toggleNode(lane);
    button.ariaPressed = String(scene.filter.nodes.has(lane));
  });
  $("lanes").append(button);
  return { button, glyph, note };
});

const drawOverview = makeOverview($("overview"), scene);
const showStates = makeStates($("states"), scene);
const showEvents = makeList($("events"), $("position"), scene, scene.goTo);
const showDetails = makeDetails($("details"), scene, scene.goTo);
scene.player = makePlayer(scene, $("play"), $("speed"));
addControls(scene);
addKeys(scene);
addPointer($("board"), $("tip"), scene);

function draw() {
  const begun = performance.now();
  asked = 0;
  if (viewMoved) {
    const diagram = $("diagram");
    scene.view.width = diagram.clientWidth;
    scene.layout = layOut(run, diagram.clientHeight);
    $("lanes").classList.toggle("compact", scene.layout.pitch < ROOMY);
    nodes.forEach(({ button }, lane) => (button.style.top = `${scene.layout.middle(lane)}px`));
    drawDiagram(prepare(diagram), scene);
  }
  drawOverlay(prepare($("overlay")), scene);
  drawOverview();
  if (cursorMoved) showCursor();
  viewMoved = cursorMoved = false;
  scene.frames.drawn += 1;
  scene.frames.lastMs = performance.now() - begun;
}

function showCursor() {
  const { number, time } = scene.cursor;
  const states = showStates(number, time);
  showEvents(number);
  showDetails(number);
  $("clock").textContent = writeTime(run, time);
  $("scrubber").value = time;
  $("scrubber").setAttribute("aria-valuetext", writeTime(run, time));
  nodes.forEach(({ button, glyph, note }, lane) => {
    const now = doing(states[lane], time);
    button.className = `node ${states[lane].up ? states[lane].role : ""}`;
    glyph.textContent = now === "down" ? "✕" : now === "paused" ? "‖" : ROLE_GLYPHS[now];
    note.textContent = now === "down" ? "down" : `T${states[lane].term} ${now}`;
  });
  if (!scene.player.playing && number >= 0) $("announcer").textContent = sentence(run, number);
}

/** Applies the style sheet again after a change of the colour scheme or the size. */
function restyle() {
  scene.theme = readTheme();
  scene.version += 1;
  scene.repaintLegend();
  ask("view");
  ask("cursor");
}
matchMedia("(prefers-color-scheme: dark)").addEventListener("change", restyle);
new ResizeObserver(restyle).observe($("board"));

// The page opens at the violation, else at the first election, else when the first nodes have started.
const opening = run.violations[0] ?? scene.lanes.elections[0]?.number;
if (opening === undefined) scene.goToTime(0, false);
else {
  scene.goTo(opening, false);
  scene.showAround(opening, ...(run.violations.length ? [BEFORE_VIOLATION] : AROUND_ELECTION));
}
window.quorate = scene; // for the console and for tests
