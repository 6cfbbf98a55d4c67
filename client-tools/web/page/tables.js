// The sections of nodes, locks, jobs and events. Each function takes the `view` of main.js, and returns elements.

import {
  counted, duration, exactDuration, heading, html, lockLink, moment, moreButton, nodeName, note, number, quiet, tag, visible,
} from "./elements.js";
import { isDown, isWell } from "./model.js";
import { MARKS } from "./timeline.js";

const CLAIMS_IN_A_LIST = 4;
const MARKS_IN_A_LIST = 24;

// On a narrow screen the cells of a row flow like text, and `data-label` takes the place of the heading.
function table(kind, headings, rows) {
  return rows.length > 0 && html("table", { class: kind },
    html("thead", {}, html("tr", {}, headings.map((text) => html("th", { scope: "col" }, text)))), rows);
}

const cell = (kind, ...children) => html("td", { class: kind }, children);
const labelled = (label, ...children) => html("td", { "data-label": label }, children);

function emptyNote(view, source, ifNone) {
  return note(view.whyUnread(source) ?? (view.selection.isAll ? ifNone : "Nothing matches."));
}

// Nodes

function nodeCard({ model }, member) {
  const facts = [member.role === "voter" ? "voter" : `${member.role}, no vote`, member.leads && "leader",
    member.zone && `zone ${member.zone}`, member.claims > 0 && counted(member.claims, "claim")];
  const state = isDown(member) && member.down_s ? `${member.state} ${duration(1000 * member.down_s)}` : member.state;
  const title = [member.address, member.version && `version ${member.version}`, member.refusal].filter(Boolean).join(", ");
  return html("li", { "data-key": member.name, class: !isWell(member) && "unwell", title },
    html("div", {}, nodeName(model, member.name), " ",
      isWell(member) ? quiet(state === "self" ? "this node" : state) : tag(state, "bad")),
    quiet(facts.filter(Boolean).join(" · ")));
}

export function nodesSection(view) {
  const { members, status } = view.model;
  const voters = members.filter((member) => member.role === "voter");
  const shown = members.slice(0, view.rows.nodes);
  const summary = voters.length > 0 && [
    `${counted(voters.length, "voter")}, ${Math.floor(voters.length / 2) + 1} needed for a quorum`,
    voters.some(isDown) && `, ${voters.filter(isDown).length} down`,
    status.zone_loss === "fatal" && " · the loss of one zone would stop the cluster"];
  return [heading("Nodes", summary),
    members.length === 0 ? note(view.whyUnread("members")) : html("ul", { class: "cards" }, shown.map((member) => nodeCard(view, member))),
    moreButton("nodes", shown.length, members.length)];
}

// Locks

// `place` is the position in the queue, or 0 for a holder. A standby is meant to wait, so it is not highlighted.
function claimCells({ model, pictureTime }, claim, place) {
  const waits = place > 0 && !claim.standby;
  const age = cell(waits ? "time waits" : "time", duration(pictureTime - claim.since));
  if (claim.mode === "delay") return [cell("waits", "delayed"), age, html("td", { colspan: 3, class: "quiet" }, "after a loss")];
  return [
    waits ? cell("waits", `waits #${place}`) : place > 0 ? cell("quiet", "standby") : cell("", claim.expired ? tag("expired", "warn") : "holds"),
    age,
    cell("", claim.node !== null && nodeName(model, claim.node)),
    cell("who", html("bdi", {}, claim.holder ?? claim.command), " ", quiet([claim.user, claim.pid && `PID ${claim.pid}`].filter(Boolean).join(", ")), " ",
      claim.mode !== "exclusive" && tag(claim.mode === "manual" ? "held manually" : claim.mode),
      claim.left && tag(`${duration(1000 * claim.left)} left`),
      claim.deadlock && tag("deadlock", "bad"),
      claim.ended && (claim.mode === "lockfile" ? tag("process has ended", "warn") : tag("ended; another may have its descriptor")),
      claim.stranded && tag("node is down; the file stays", "warn"),
      claim.reason && html("q", {}, claim.reason)),
    labelled("token", claim.token),
  ];
}

function lockRows(view, lock) {
  const most = view.selection.isOneLock ? view.rows.locks : CLAIMS_IN_A_LIST;
  const rest = (claims, verb) => claims.length > most && [html("td", { colspan: 5, class: "quiet" },
    `${number(claims.length - most)} more ${verb} `,
    view.selection.isOneLock && html("button", { "data-more": "locks" }, "Show more"))];
  const group = (claims, verb) => [
    ...claims.slice(0, most).map((claim) => claimCells(view, claim, lock.waiters.indexOf(claim) + 1)), rest(claims, verb)];
  // Standbys come last, so that they cannot push a waiter out of the list.
  const rows = [
    ...group(lock.holders, "hold it"),
    ...group(lock.waiters.filter((claim) => !claim.standby), "wait"),
    ...group(lock.waiters.filter((claim) => claim.standby), "on standby"),
  ].filter(Boolean);
  if (rows.length === 0) rows.push(html("td", { colspan: 5, class: "quiet" }, "free"));
  return html("tbody", { "data-key": lock.name }, rows.map((cells, index) => html("tr", {},
    index === 0 && html("th", { scope: "rowgroup", rowspan: rows.length }, lockLink(lock.name)), cells)));
}

export function locksSection(view) {
  const locks = view.model.locks.filter(view.selection.hasLock);
  const shown = locks.slice(0, view.rows.locks);
  const held = locks.filter((lock) => lock.holders.some((claim) => !claim.expired)).length;
  const queued = locks.flatMap((lock) => lock.waiters);
  const standbys = queued.filter((claim) => claim.standby).length;
  const summary = [`${number(held)} held, ${number(queued.length - standbys)} waiting`, standbys > 0 && `, ${number(standbys)} on standby`];
  const unread = view.whyUnread("locks");
  return [heading("Locks", !unread && summary),
    table("locks", ["Lock", "State", "For", "Node", "Who", "Token"], shown.map((lock) => lockRows(view, lock)))
      || note(unread ?? (view.selection.isAll || view.selection.isOneLock ? "Nothing is held." : "Nothing matches.")),
    moreButton("locks", shown.length, locks.length)];
}

// Jobs

// The symbol and label for each outcome in a job's timeline.
const OUTCOMES = {
  success: ["", "ok"],
  later_success: ["+", "ok at a later attempt"],
  failure: ["×", "failed"],
  running: ["›", "running"],
  gap: ["·", "nothing ran"],
  not_yet: ["", "not yet"],
  unknown: ["?", "record damaged"],
};

const outcomeMark = (outcome, title) => html("i", { class: `outcome ${outcome}`, title }, OUTCOMES[outcome]?.[0]);

function strip(view, job) {
  const marks = view.selection.isOneLock ? job.strip : job.strip.slice(-MARKS_IN_A_LIST);
  const failures = marks.filter(([, outcome]) => outcome === "failure").length;
  return html("span", { class: "strip", role: "img", "aria-label": `${failures} of the last ${marks.length} failed` },
    marks.map(([begin, outcome]) => outcomeMark(outcome, `${moment(1000 * begin)}: ${OUTCOMES[outcome]?.[1]}`)));
}

function jobRow(view, job) {
  const run = job.last_run;
  const ago = (time) => html("span", { title: moment(time) }, `${duration(view.now - time)} ago`);
  const schedule = [job.zone, job.next_due && `next due ${moment(1000 * job.next_due)}`].filter(Boolean).join(", ");
  return html("tbody", { "data-key": `${job.uid} ${job.name}` }, html("tr", {},
    html("th", { scope: "row" }, lockLink(job.name)),
    cell("", job.hasFailed ? tag(`failed: ${job.last_end}`, "bad") : job.last_end, " ",
      job.overdue && tag("overdue", "bad"), job.state === "paused" && tag("paused", "warn")),
    labelled("per", job.period && html("span", { title: visible(schedule) }, job.period)),
    labelled("started", run && [ago(run.start), " ", run.node && nodeName(view.model, run.node)]),
    labelled("took", run && (run.stop || run.end === "running") && exactDuration((run.stop ?? view.pictureTime) - run.start)),
    labelled("last ok", job.last_success ? ago(job.last_success) : "never"),
    cell("", strip(view, job))));
}

export function jobsSection(view) {
  const jobs = view.model.jobs.filter(view.selection.hasJob);
  const shown = jobs.slice(0, view.rows.jobs);
  if (jobs.length === 0 && view.selection.isOneLock) return [];
  const unwell = jobs.filter((job) => job.hasFailed || job.overdue).length;
  const outcomes = new Set(shown.flatMap((job) => job.strip.map(([, outcome]) => outcome)));
  const legend = html("span", { class: "legend" }, Object.entries(OUTCOMES)
    .map(([outcome, [, words]]) => outcomes.has(outcome) && html("span", {}, outcomeMark(outcome), words)));
  return [heading("Jobs", jobs.length > 0 && `${number(jobs.length)} recorded, ${number(unwell)} failed or overdue`, legend),
    table("jobs", ["Job", "Last run", "Per", "Started", "Took", "Last ok", "Periods or runs"], shown.map((job) => jobRow(view, job)))
      || emptyNote(view, "jobs", "No job is recorded. 'lockfs run --once-per' and '--record' record one."),
    moreButton("jobs", shown.length, jobs.length)];
}

// Events

// Draws one event. Its text from `lockfs log` starts with a verb, usually followed by the lock's path, which becomes a
// link.
function eventRow({ name, mark, event }) {
  const [, verb, sentence] = /^(\S*)\s*(.*)$/s.exec(event.words ?? event.event);
  const path = event.path?.slice(1);
  return html("tbody", { "data-key": event.seq }, html("tr", {},
    cell("quiet", moment(event.time)),
    cell(mark ? `verb ${mark}` : "verb", mark && `${MARKS[mark].sign} `, verb.toLowerCase()),
    cell("who", path && sentence.startsWith(path) ? [lockLink(name), sentence.slice(path.length)] : sentence)));
}

export function eventsSection(view) {
  const { selection } = view;
  const events = view.model.events.filter((row) => (row.isNotable || selection.isOneLock) && selection.hasEvent(row.name, row));
  const shown = events.slice(-view.rows.events).reverse();
  return [heading("Events", selection.isOneLock ? "newest first" : "losses, breaks, failures and changes, newest first"),
    table("events", ["Time", "Event", "What happened"], shown.map(eventRow)) || emptyNote(view, "history", "Nothing has happened."),
    moreButton("events", shown.length, events.length)];
}
