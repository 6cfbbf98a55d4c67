// The timeline: a row for each lock, a bar for each claim in the colour of its node, and marks for what went wrong.
// The marks have a strip of their own above the bars, where they cannot cover a name.

import { clock, counted, day, exactDuration, heading, html, lockLink, moment, moreButton, note, svg } from "./elements.js";
import { byName } from "./model.js";

const MINUTE = 60000;
const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;

// The selectable time ranges: how far back each one goes, and the interval between its axis ticks.
export const RANGES = {
  "1m": { ms: MINUTE, tickMs: MINUTE / 4 },
  "10m": { ms: 10 * MINUTE, tickMs: 2 * MINUTE },
  "1h": { ms: HOUR, tickMs: 15 * MINUTE },
  "1d": { ms: DAY, tickMs: 6 * HOUR },
  "7d": { ms: 7 * DAY, tickMs: 2 * DAY },
  "30d": { ms: 30 * DAY, tickMs: 7 * DAY },
};

export const MARKS = {
  loss: { sign: "✕", words: "lost" },
  break: { sign: "▼", words: "broken" },
  pause: { sign: "‖", words: "paused" },
  kill: { sign: "■", words: "killed" },
  failure: { sign: "!", words: "job failed" },
};

// The heights and widths are in pixels.
const ROW_HEIGHT = 18;
const STRIP_HEIGHT = 16;
const LANE_HEIGHT_MIN = 4;
const LETTER_WIDTH = 7;
const MARK_WIDTH = 10;
const LANES_MAX = 16;
// BAR_MIN and MARK_DISTANCE_MIN are percentages of the time range, like all horizontal positions.
const BAR_MIN = 0.25;
const MARK_DISTANCE_MIN = 0.7;

const percent = (value) => `${value.toFixed(2)}%`;

// Lays out the bars of one lock. Overlapping claims go into separate lanes. A claim that its neighbours would hide gets
// no bar, so even a busy lock needs only a few hundred bars.
function barsOf(claims, scale) {
  const lanes = [];
  const bars = [];
  for (const claim of claims.sort((a, b) => a.begin - b.begin)) {
    const end = claim.end ?? scale.openEnd;
    let index = lanes.findIndex((lane) => lane.end <= claim.begin);
    if (index < 0) index = Math.min(lanes.length, LANES_MAX - 1);
    const lane = (lanes[index] ??= { end: 0, drawn: -Infinity });
    const left = Math.min(scale.at(claim.begin), 100 - BAR_MIN);
    const right = Math.max(scale.at(end), left + BAR_MIN);
    lane.end = Math.max(lane.end, end);
    if (right < lane.drawn + BAR_MIN / 2) continue;
    lane.drawn = right;
    bars.push({ claim, end, left, right, lane: index });
  }
  return { bars, laneCount: lanes.length };
}

function drawBars(model, { bars, laneCount }, scale, rowHeight) {
  const height = rowHeight / laneCount;
  return bars.map(({ claim: { who, begin, end: ended }, end, left, right, lane }) =>
    svg("svg", { class: `claim ${model.colourOf(who.node)}`, x: percent(left), width: percent(right - left), y: lane * height, height },
      svg("title", {}, `${who.holder ?? who.command} (${who.user} on ${who.node}) from ${moment(begin)}`,
        ended === undefined ? (who.expired ? ", expired" : ", still held") : ` for ${exactDuration(end - begin)}`, who.reason && `: ${who.reason}`),
      svg("rect", { width: "100%", height, rx: 2 }),
      laneCount <= 2 && (right - left) * scale.pixelsPerPercent >= LETTER_WIDTH * (String(who.node).length + 1)
        && svg("text", { x: LETTER_WIDTH / 2 + 1, y: height / 2, class: laneCount > 1 && "small" }, who.node)));
}

function drawMarks(marks, scale) {
  const lastAt = {};
  const signAt = {};
  // If symbols of different kinds coincide, such as a lost lock and the job failure that it caused, shift the later
  // ones towards the middle of the timeline.
  const sign = (kind, x) => {
    const others = Object.keys(signAt).filter((other) => other !== kind && Math.abs(signAt[other] - x) * scale.pixelsPerPercent < MARK_WIDTH);
    signAt[kind] = x;
    return svg("text", { class: `mark ${kind}`, x: percent(x), dx: (x < 50 ? 1 : -1) * others.length * MARK_WIDTH, y: STRIP_HEIGHT / 2 },
      MARKS[kind].sign);
  };
  return marks.map(({ mark, time, pausedMs, event }) => {
    const at = scale.at(time);
    if (Math.abs(at - lastAt[mark]) < MARK_DISTANCE_MIN) return false;
    lastAt[mark] = at;
    const pausedAt = scale.at(time - pausedMs);
    return svg("g", {}, svg("title", {}, `${moment(time)} ${event.words}`),
      pausedMs > 0 && svg("rect", { class: "paused", x: percent(pausedAt), width: percent(at - pausedAt),
        y: STRIP_HEIGHT - 5, height: 4 }),
      (pausedMs > 0 || mark === "pause") && sign("pause", pausedAt),
      mark !== "pause" && sign(mark, at));
  });
}

// Places the axis ticks at round times in the browser's time zone.
function ticksOf(range, now) {
  const offset = new Date(now).getTimezoneOffset() * MINUTE;
  const ticks = [];
  for (let time = now - ((now - offset) % range.tickMs); time > now - range.ms; time -= range.tickMs) {
    const label = range.tickMs >= DAY ? day(time + HOUR).slice(5) : clock(time).slice(0, range.tickMs < MINUTE ? 8 : 5);
    ticks.push({ time, label });
  }
  return ticks;
}

function drawRow(model, track, scale, ticks) {
  const layout = barsOf(track.claims, scale);
  const barsTop = track.marks.length > 0 ? STRIP_HEIGHT : 0;
  const barsHeight = Math.max(ROW_HEIGHT, layout.laneCount * LANE_HEIGHT_MIN);
  const height = barsTop + barsHeight;
  const label = [counted(track.claims.length, "claim"), ...new Set(track.marks.map(({ mark }) => MARKS[mark].words))].join(", ");
  return html("div", { class: "track", "data-key": track.name }, lockLink(track.name),
    svg("svg", { height, role: "img", "aria-label": label },
      svg("g", {}, ticks.map(({ time }) => svg("rect", { class: "tick", x: percent(scale.at(time)), y: -3, width: 1, height: height + 6 }))),
      scale.at(scale.openEnd) < 100 && svg("rect", { class: "unknown", x: percent(scale.at(scale.openEnd)),
        width: percent(100 - scale.at(scale.openEnd)), height }, svg("title", {}, "not known")),
      svg("g", { transform: `translate(0 ${barsTop})` }, drawBars(model, layout, scale, barsHeight)),
      svg("g", {}, drawMarks(track.marks, scale))));
}

// If not all tracks fit, prefer those with marks, and then the most recently changed ones.
function tracksInRange({ model, selection }, from) {
  const tracks = [];
  for (const { name, claims: allClaims, marks: allMarks } of model.tracks) {
    const claims = allClaims.filter((claim) => (claim.end ?? from) >= from && selection.hasClaim(name, claim));
    const marks = allMarks.filter((mark) => mark.time >= from && (claims.length > 0 || selection.hasEvent(name, mark)));
    const changed = claims.reduce((latest, { begin, end }) => Math.max(latest, end ?? begin), 0);
    if (claims.length + marks.length > 0) tracks.push({ name, claims, marks, changed });
  }
  return tracks.sort((a, b) => (b.marks.length > 0) - (a.marks.length > 0) || b.changed - a.changed);
}

export function timelineSection(view) {
  const range = RANGES[view.range];
  const from = view.now - range.ms;
  const scale = {
    at: (time) => Math.min(100, Math.max(0, (100 * (time - from)) / range.ms)),
    openEnd: view.pictureTime,
    pixelsPerPercent: view.trackWidth / 100,
  };
  const tracks = tracksInRange(view, from);
  const shown = tracks.slice(0, view.rows.timeline).sort(byName);
  const ticks = ticksOf(range, view.now);
  const legend = html("span", { class: "legend" }, Object.entries(MARKS)
    .map(([mark, { sign, words }]) => html("span", {}, html("b", { class: mark }, sign), words)));
  const ranges = html("span", { class: "ranges", role: "group", "aria-label": "Range" }, Object.keys(RANGES)
    .map((name) => html("button", { "data-range": name, "aria-pressed": String(name === view.range) }, name)));
  const axis = html("div", { class: "track axis", "aria-hidden": "true" }, html("span", {}), svg("svg", { height: 14 },
    ticks.filter(({ time }) => Math.abs(scale.at(time) - 50) < 46)
      .map(({ time, label }) => svg("text", { x: percent(scale.at(time)), y: 10 }, label))));
  return [heading("Timeline", ranges, legend),
    shown.length > 0 ? html("div", { class: "tracks" }, axis, shown.map((track) => drawRow(view.model, track, scale, ticks)))
      : note(view.whyUnread("history") ?? "Nothing was held in this time."),
    moreButton("timeline", shown.length, tracks.length),
    shown.length > 0 && view.whyUnread("locks") && note("Claims that are still held are missing until the locks are read."),
    view.historyGaps.map((text) => note(text))];
}
