// Draws the page whenever the feed or the visitor changes something. What the visitor has chosen stands in the address,
// behind the #, so that it can be passed on as a link.

import { duration, html, show, tag, visible } from "./elements.js";
import { feed, follow, lastRight, serverTime } from "./feed.js";
import { modelOf, selectionOf } from "./model.js";
import { eventsSection, jobsSection, locksSection, machinesSection } from "./tables.js";
import { RANGES, timelineSection } from "./timeline.js";

const FIRST_ROWS = { machines: 12, locks: 15, timeline: 15, jobs: 15, events: 10 };
const MORE_ROWS = 100;
const DEFAULT_RANGE = "10m";
// A reading that is late by so much counts as missing.
const LATE_MS = 4000;
const TIME_ZONE = Intl.DateTimeFormat().resolvedOptions().timeZone;

const filterInput = document.getElementById("filter");
let rows = { ...FIRST_ROWS };
let chosen = new URLSearchParams();
let model = modelOf(feed);

const messagesOf = (name) => (feed.state?.[name].messages ?? "").split("\n").filter(Boolean).map((line) => line.replace(/^lockfs: /, ""));
const hasFailed = (name) => feed.state?.[name].has_failed;

// Returns why the picture is not current, or undefined.
function whyStale(ageMs) {
  if (feed.server === "replaced") return "lockfs web was started anew. Open the address that it has printed.";
  if (feed.server === "gone") return "lockfs web does not answer. The cluster may be well.";
  if (feed.server === "connecting") return undefined;
  if (hasFailed("status")) return messagesOf("status").at(-1) ?? "lockfsd does not answer.";
  if (model.status.state === "stalled") return "No majority of the machines answers, or no disk. No lock is granted here.";
  if (hasFailed("locks")) return messagesOf("locks").at(-1) ?? "The locks cannot be read.";
  const { waited_ms: waitedMs, interval_ms: intervalMs } = feed.state.locks;
  if (waitedMs > LATE_MS) return "Waiting for an answer: there is an election, there is no majority, or lockfsd hangs.";
  return ageMs > 2 * intervalMs + LATE_MS ? "A new one is being fetched." : undefined;
}

// Returns why a section has nothing to show yet, or undefined if it has.
function whyUnread(name) {
  if (feed[name]?.version > 0) return undefined;
  if (hasFailed(name)) return `This cannot be read: ${messagesOf(name).at(-1) ?? "the tool has failed"}`;
  // A history in which the user may see nothing has no first line.
  return name === "history" && feed.locks !== null && feed.state.history.waited_ms > LATE_MS ? undefined : "Reading…";
}

// What goes wrong although the picture is current.
function warnings() {
  const { state = "serving" } = model.status;
  return [state !== "serving" && `This machine grants no new locks: its state is ${state}. 'lockfs doctor' tells what to do.`,
    ...["members", "jobs"].map((name) => messagesOf(name).at(-1)), hasFailed("history") && messagesOf("history").at(-1)].filter(Boolean);
}

function drawFrame(stale, ageMs) {
  const { state } = feed;
  const lock = chosen.get("lock");
  const age = ageMs === undefined ? "There is no picture of the locks yet." : `This picture is ${duration(ageMs)} old.`;
  document.body.classList.toggle("stale", stale !== undefined);
  document.title = visible([stale && "Not current", lock?.slice(1), "lockfs", model.status.node].filter(Boolean).join(" · "));
  show("where", state?.mount, model.status.node && ` on ${model.status.node}`);
  show("freshness", stale ? tag("not current", "bad") : ageMs !== undefined && tag("live", "good"));
  // Without a picture of the locks, the message of `lockfs jobs` tells the age of the other sections.
  const others = ageMs === undefined && feed.jobs !== null && messagesOf("jobs").at(-1);
  // Only the reason is an alert. A screen reader would else read out the age each second.
  show("trouble", stale ? [html("p", {}, html("strong", {}, age), " ", html("span", { role: "alert" }, stale)),
    others && html("p", {}, `Jobs and history: ${others}.`)]
    : state && warnings().map((text) => html("p", { role: "alert" }, text)));
  show("chosen", lock !== null && [html("a", { href: "#" }, "← All locks"), html("h2", {}, lock.slice(1) || "/")]);
  show("rights", state && [`Read-only, with the rights of ${state.user}. `,
    state.uid !== 0 && "Locks, jobs and events that this user may not read are left out. ",
    `Times are in ${TIME_ZONE}.`]);
}

function draw() {
  model = modelOf(feed, model);
  const ageMs = lastRight("locks") === undefined ? undefined : serverTime() - lastRight("locks");
  const stale = whyStale(ageMs);
  const now = serverTime() - model.aheadMs;
  const view = {
    model,
    rows,
    now,
    // Nothing is said to be held for longer than that is known.
    pictureTime: stale ? now - (ageMs ?? 0) : now,
    range: Object.hasOwn(RANGES, chosen.get("range")) ? chosen.get("range") : DEFAULT_RANGE,
    selection: selectionOf(chosen.get("lock"), filterInput.value),
    trackWidth: document.querySelector(".axis svg")?.clientWidth ?? innerWidth / 2,
    whyUnread,
    historyGaps: messagesOf("history").filter((line) => /^the history has (all|dropped) /.test(line)).slice(-2)
      .map((line) => `T${line.slice(1)}.`),
  };
  drawFrame(stale, ageMs);
  show("machines", machinesSection(view));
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

// A link names only its lock, so the range stays as it was.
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
// Ages go on, also while nothing changes or the server does not answer.
setInterval(drawSoon, 1000);
