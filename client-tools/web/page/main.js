// Redraws the page whenever new data arrives or the user changes something. The user's choices are stored in the URL
// fragment (after the #), so that they can be shared as a link.

import { html, show, tag, visible } from "./elements.js";
import { feed, follow, serverTime } from "./feed.js";
import { ageOf, hasFailed, healthLine, LATE_MS, messagesOf, whyStale } from "./health.js";
import { modelOf, selectionOf } from "./model.js";
import { eventsSection, jobsSection, locksSection, nodesSection } from "./tables.js";
import { RANGES, timelineSection } from "./timeline.js";

const FIRST_ROWS = { nodes: 12, locks: 15, timeline: 15, jobs: 15, events: 10 };
const MORE_ROWS = 100;
const DEFAULT_RANGE = "10m";
const TIME_ZONE = Intl.DateTimeFormat().resolvedOptions().timeZone;

const filterInput = document.getElementById("filter");
let rows = { ...FIRST_ROWS };
let chosen = new URLSearchParams();
let model = modelOf(feed);

// Returns why a section has no data yet, or undefined if its data has been read.
function whyUnread(name) {
  if (feed[name]?.version > 0) return undefined;
  if (hasFailed(name)) return `This cannot be read: ${messagesOf(name).at(-1) ?? "the tool has failed"}`;
  // If the user may not see any event, the history never produces output, so stop showing "Reading…" after a while.
  return name === "history" && feed.locks !== null && feed.state.history.waited_ms > LATE_MS ? undefined : "Reading…";
}

function drawFrame(stale, ageMs) {
  const { state } = feed;
  const lock = chosen.get("lock");
  document.body.classList.toggle("stale", stale !== undefined);
  document.title = visible([stale && "Not current", lock?.slice(1), "lockfs", model.status.node].filter(Boolean).join(" · "));
  show("where", state?.mount, model.status.node && ` on ${model.status.node}`);
  show("freshness", stale ? tag("not current", "bad") : ageMs !== undefined && tag("live", "good"));
  show("health", healthLine(model, stale));
  show("chosen", lock !== null && [html("a", { href: "#" }, "← All locks"), html("h2", {}, lock.slice(1) || "/")]);
  show("rights", state && [`Read-only, with the rights of ${state.user}. `,
    state.uid !== 0 && "Locks, jobs and events that this user may not read are left out. ",
    `Times are in ${TIME_ZONE}.`]);
}

function draw() {
  model = modelOf(feed, model);
  const ageMs = ageOf("locks");
  const stale = whyStale(model);
  const now = serverTime() - model.aheadMs;
  const view = {
    model,
    rows,
    now,
    // If the data is stale, show claims as of the last read, because they may have ended since.
    pictureTime: stale ? now - (ageMs ?? 0) : now,
    range: Object.hasOwn(RANGES, chosen.get("range")) ? chosen.get("range") : DEFAULT_RANGE,
    selection: selectionOf(chosen.get("lock"), filterInput.value),
    trackWidth: document.querySelector(".axis svg")?.clientWidth ?? innerWidth / 2,
    whyUnread,
    // These are the messages of print_reach() and print_missed() in client-tools/reports/log.c.
    historyGaps: messagesOf("history").filter((line) => / only since | dropped /.test(line)).slice(-2)
      .map((line) => `${line[0].toUpperCase()}${line.slice(1)}.`),
  };
  drawFrame(stale, ageMs);
  show("nodes", nodesSection(view));
  show("locks", locksSection(view));
  show("timeline", timelineSection(view));
  show("jobs", jobsSection(view));
  show("events", eventsSection(view));
}

let isDrawPending = false;

function drawSoon() {
  if (isDrawPending) return;
  isDrawPending = true;
  requestAnimationFrame(() => {
    isDrawPending = false;
    draw();
  });
}

function choose(key, value) {
  if (value) chosen.set(key, value);
  else chosen.delete(key);
  history.replaceState(null, "", `#${chosen}`);
  drawSoon();
}

// Loads the user's choices from the URL fragment. A link to a lock has no time range, so the current one is kept.
function readAddress() {
  const range = chosen.get("range");
  chosen = new URLSearchParams(location.hash.slice(1));
  filterInput.value = chosen.get("filter") ?? "";
  rows = { ...FIRST_ROWS };
  choose("range", chosen.get("range") ?? range);
  scrollTo(0, 0);
}

addEventListener("hashchange", readAddress);
addEventListener("resize", drawSoon);
filterInput.addEventListener("input", () => choose("filter", filterInput.value));

addEventListener("click", ({ target }) => {
  const { more, range } = target.dataset ?? {};
  if (range) choose("range", range);
  if (more) rows[more] += MORE_ROWS;
  if (more) drawSoon();
});

addEventListener("keydown", (event) => {
  if (event.ctrlKey || event.metaKey || event.altKey) return;
  if (event.key === "/" && event.target !== filterInput) {
    event.preventDefault();
    filterInput.focus();
  } else if (event.key === "Escape" && filterInput.value) {
    filterInput.value = "";
    choose("filter", "");
  } else if (event.key === "Escape" && chosen.has("lock")) {
    location.hash = "";
  }
});

readAddress();
follow(drawSoon);
// Redraw every second, so that ages keep advancing even if nothing changes or the web server does not respond.
setInterval(drawSoon, 1000);
