// The health summary at the top of the page. It reports that all is well only if every data source is up to date and
// shows no problem.

import { duration, html, lockLink, number, quiet } from "./elements.js";
import { feed, lastRight, serverTime } from "./feed.js";
import { isDown, isWell } from "./model.js";

// Data that is overdue by this much counts as missing.
export const LATE_MS = 4000;
const NAMES_IN_A_LIST = 3;

// The data sources that the summary depends on, and their display names.
const SOURCES = { status: "status", members: "nodes", locks: "locks", jobs: "jobs" };

// Messages for the values of `state` in .lockfs/status, other than "serving" and "stalled".
const NODE_STATES = {
  disk_full: "The disk of this node is full, so it grants no locks.",
  full: "The disk of the leader is full, so no locks are granted.",
  voters_full: "Too many voters have a full disk, so no locks are granted.",
  quarantined: "The cluster was restored, and grants no locks until the old leases have run out.",
  no_descriptors: "lockfsd has run out of file descriptors or memory, so this node grants no locks.",
  no_fencer: "lockfsd cannot start its fencer, so this node grants no locks.",
  draining: "This node is being stopped or removed, and grants no new locks.",
  failed: "lockfsd has failed. Its log says why.",
};

// Messages for the states in .lockfs/members, other than "down". The names of the affected nodes are appended.
const MEMBER_STATES = {
  "disk-full": "The disk is full on",
  "disk-hangs": "The disk hangs on",
  stuck: "Replication is stuck on",
  "fast-clock": "The clock runs too fast on",
  "slow-clock": "The clock runs too slowly on",
};

export const messagesOf = (source) => (feed.state?.[source].messages ?? "").split("\n").filter(Boolean)
  .map((line) => line.replace(/^lockfs: /, ""));
export const hasFailed = (source) => feed.state?.[source].has_failed;
export const ageOf = (source) => (lastRight(source) === undefined ? undefined : serverTime() - lastRight(source));

const isCurrent = (source) => feed.server === "up" && !hasFailed(source) && feed[source] !== null
  && ageOf(source) <= 2 * feed.state[source].interval_ms + LATE_MS;
const sentence = (text) => text && (/[.?]$/.test(text) ? text : `${text}.`);

// `text`, followed by the last message of the source if it has one.
const explained = (text, source) => sentence([text, ...messagesOf(source).slice(-1)].join(": "));
const whyFailed = (source, what) => explained(`The ${what} cannot be read`, source);

// Returns why the locks on the page may be out of date, or undefined.
export function whyStale({ status }) {
  if (feed.server === "replaced") return "lockfs web was restarted. Open the new address that it printed.";
  if (feed.server === "gone") return "lockfs web does not answer, so the state of the cluster is unknown.";
  if (feed.server === "connecting") return undefined;
  if (hasFailed("status")) return explained("lockfsd does not answer", "status");
  if (feed.state.status.waited_ms > LATE_MS) return "lockfsd does not answer.";
  if (status.state === "stalled") return "No quorum, or a disk hangs: this node grants no locks.";
  if (hasFailed("locks")) return whyFailed("locks", "locks");
  if (feed.state.locks.waited_ms > LATE_MS) return "The cluster does not answer. It may be electing a leader, or have no quorum.";
  return ageOf("locks") !== undefined && !isCurrent("locks") ? "Waiting for the locks." : undefined;
}

// Formats names as "a", "a and b", "a, b and c" or "a, b, c and 2 more".
function list(names) {
  const rest = names.length - NAMES_IN_A_LIST;
  const parts = [...names.slice(0, NAMES_IN_A_LIST), ...(rest > 0 ? [`${number(rest)} more`] : [])];
  return parts.map((part, index) => [index > 0 && (index < parts.length - 1 ? ", " : " and "), part]);
}

// Builds a sentence about `names`, or returns false if there are none. `one` and `many` are the singular and plural
// templates, in which * stands for the names.
function about(names, one, many = one, draw = (name) => html("bdi", {}, name)) {
  const [before, after] = (names.length === 1 ? one : many).split("*");
  return names.length > 0 && [before, list(names.map((name, index) => index < NAMES_IN_A_LIST && draw(name))), after];
}

const namesOf = (rows, test) => rows.filter(test).map((row) => row.name);

function statusProblems({ status }) {
  const { state } = status;
  const wrongClocks = new Set([status.date === "wrong" && status.node, ...String(status.wrong_dates ?? "").split(",")].filter(Boolean));
  return [
    state !== "serving" && state !== "stalled" && (NODE_STATES[state] ?? `This node grants no locks: its state is ${state}.`),
    state === "serving" && status.leader === "-" && "There is no leader, so locking waits for an election.",
    status.stuck && `${MEMBER_STATES.stuck} this node.`,
    about([...wrongClocks], "The clock is wrong on *."),
    status.date === "disputed" && "The voters disagree about the time.",
  ];
}

function memberProblems({ members }) {
  const states = new Set(members.filter((member) => !isWell(member) && !isDown(member)).map((member) => member.state));
  return [
    about(namesOf(members, isDown), "* is down.", "* are down."),
    ...[...states].map((state) => {
      const names = namesOf(members, (member) => member.state === state);
      return MEMBER_STATES[state] ? about(names, `${MEMBER_STATES[state]} *.`)
        : about(names, `* is in the state ${state}.`, `* are in the state ${state}.`);
    }),
    sentence(messagesOf("members").at(-1)),
  ];
}

function lockProblems({ locks }) {
  const having = (kind, test) => namesOf(locks, (lock) => lock[kind].some(test));
  return [
    about(having("waiters", (claim) => claim.deadlock), "Deadlock at *.", undefined, lockLink),
    about(having("holders", (claim) => claim.expired), "Expired claim on *.", "Expired claims on *.", lockLink),
    about(having("holders", (claim) => claim.mode === "lockfile" && claim.ended),
      "Lockfile * names a process that has ended.", "Lockfiles * name processes that have ended.", lockLink),
    about(having("holders", (claim) => claim.stranded),
      "Lockfile * stays although its node is down.", "Lockfiles * stay although their nodes are down.", lockLink),
  ];
}

function jobProblems({ jobs }) {
  return [
    about(namesOf(jobs, (job) => job.hasFailed), "Job * has failed.", "Jobs * have failed.", lockLink),
    about(namesOf(jobs, (job) => job.overdue), "Job * is overdue.", "Jobs * are overdue.", lockLink),
    sentence(messagesOf("jobs").at(-1)),
  ];
}

const PROBLEMS = { status: statusProblems, members: memberProblems, locks: lockProblems, jobs: jobProblems };

function staleNote() {
  if (ageOf("locks") !== undefined) return `The locks were last read ${duration(ageOf("locks"))} ago.`;
  // The message of `lockfs jobs` says how old the other sections are.
  const others = feed.jobs !== null && messagesOf("jobs").at(-1);
  return ["The locks have not been read yet.", others && ` Jobs and history: ${sentence(others)}`];
}

function currentNote({ status, members }, isAllWell) {
  if (isAllWell) return feed.state.uid !== 0 && `This covers only the locks and jobs that ${feed.state.user} may read.`;
  const voters = members.filter((member) => member.role === "voter");
  const hasQuorum = status.state === "serving" && status.leader !== "-" && 2 * voters.filter(isWell).length > voters.length;
  return hasQuorum && voters.some(isDown) && "The cluster still has a quorum.";
}

// Builds the summary. `stale` is the result of whyStale(). If set, it also explains why other sources fail, so their
// failures are not listed separately.
export function healthLine(model, stale) {
  const sources = Object.keys(SOURCES);
  const problems = [
    stale,
    ...sources.filter(isCurrent).flatMap((source) => PROBLEMS[source](model)),
    ...Object.entries({ ...SOURCES, history: "history" }).map(([source, what]) => !stale && hasFailed(source) && whyFailed(source, what)),
  ].filter(Boolean);
  const missing = stale ? [] : sources.filter((source) => !isCurrent(source) && !hasFailed(source));
  const waiting = missing.length > 0 && ["Waiting for the ", new Intl.ListFormat("en-GB").format(missing.map((source) => SOURCES[source])), "."];
  const [tone, sign, words] = problems.length > 0 ? ["bad", "✕", [...problems, waiting]]
    : waiting ? ["", "…", [waiting]] : ["good", "✓", ["All is well."]];
  const remark = stale ? staleNote() : !waiting && currentNote(model, problems.length === 0);
  // Keep the remark outside the ARIA live region, or a screen reader would announce the data's age every second.
  return html("div", { class: tone }, html("p", {}, html("b", { "aria-hidden": "true" }, sign),
    html("span", { role: "status" }, words.filter(Boolean).map((text) => [html("span", {}, text), " "])), quiet(remark)));
}
