// Combines the output of the `lockfs` commands into the model that the page draws. A lock is identified by its path
// within the mount. All times are Unix milliseconds by the cluster's clock.

const COLOURS = 8;
const ENDS_OF_CLAIMS = new Set(["released", "lost", "lockfile_removed"]);
const ROUTINE = new Set(["granted", "released", "mkdir", "rmdir"]);

export const byName = (a, b) => (a.name > b.name) - (a.name < b.name);
const searchText = (...words) => words.join("\n").toLowerCase();
const wordsOf = (claim) => searchText(claim.node, claim.user, claim.command, claim.holder, claim.reason, claim.standby ? "standby" : "");

// Returns "loss", "break", "kill", "pause", "failure" or undefined.
function markOf(event) {
  switch (event.event) {
    case "lost": return event.cause === "forced" ? "break" : "loss";
    case "lockfile_removed": return ["lease", "killed", "container"].includes(event.cause) ? "loss" : "break";
    case "revoked": case "declared_dead": return "break";
    case "killed": return "kill";
    case "resumed": return "pause";
    case "ran": return event.words?.startsWith("FAILED") ? "failure" : undefined;
    default: return undefined;
  }
}

// Returns the locks in display order: those with waiters first, by longest wait, then the other held locks by name,
// then the free ones. Standbys do not count as waiters.
function locksOf(output, mount, aheadMs, grants) {
  // `lockfs ls` reports ages in whole seconds, so prefer the exact time of the grant if the history has it.
  const withSince = (claim) => ({ since: grants.get(claim.token) ?? output.time - aheadMs - 1000 * (claim.seconds ?? 0), ...claim });
  const longest = (claims) => claims.reduce((most, claim) => (claim.standby ? most : Math.max(most, claim.seconds ?? 0)), -1);
  const locks = (output?.value ?? []).map(({ lock, holders, waiters }) => ({
    name: lock.slice(mount === "/" ? 0 : mount.length) || "/",
    holders: holders.map(withSince),
    waiters: waiters.map(withSince),
    waited: longest(waiters),
  }));
  const order = (lock) => (lock.waited >= 0 ? 0 : lock.holders.length > 0 ? 1 : 2);
  return locks.sort((a, b) => order(a) - order(b) || b.waited - a.waited || byName(a, b));
}

// Returns the name of the lock that an event concerns. An event on a file is attributed to its directory if the whole
// directory is one lock, in which case `lockfs ls` lists the directory.
function lockNameOf(event, listed) {
  if (event.file === undefined || (event.path !== "/" && listed.has(event.path))) return event.path;
  return `${event.path === "/" ? "" : event.path}/${event.file}`;
}

// A track is a row of the timeline. A claim that is still held has no `end`.
function tracksOf(locks, events) {
  const tracks = new Map();
  const ended = new Set();
  const trackOf = (name) => tracks.get(name) ?? tracks.set(name, { name, claims: [], marks: [] }).get(name);
  for (const { name, mark, event } of events) {
    if (name === undefined) continue;
    if (ENDS_OF_CLAIMS.has(event.event) && event.since !== undefined) {
      trackOf(name).claims.push({ begin: event.since, end: event.time, who: event });
      if (event.token !== undefined) ended.add(event.token);
    }
    // A node can report a pause only once it reaches a leader again, so use `since`, which is when the pause ended.
    const isOfFencing = mark === "pause" || mark === "kill";
    const time = isOfFencing ? event.since ?? event.time : event.time;
    if (mark) trackOf(name).marks.push({ mark, time, pausedMs: isOfFencing ? Number(event.value ?? 0) : 0, event });
  }
  for (const { name, holders } of locks) {
    for (const who of holders) {
      if (who.node && who.mode !== "delay" && !ended.has(who.token)) trackOf(name).claims.push({ begin: who.since, who });
    }
  }
  return [...tracks.values()];
}

export const isDown = (member) => member.state === "down";
export const isWell = (member) => [null, "self", "up"].includes(member.state);

function jobsOf(output) {
  const jobs = (output?.value ?? []).map((job) => ({
    ...job,
    name: job.path ?? "/?",
    hasFailed: job.last_run?.ok === false && job.last_run.end !== "running",
  }));
  const isUnwell = (job) => job.overdue || job.hasFailed;
  return jobs.sort((a, b) => isUnwell(b) - isUnwell(a) || byName(a, b));
}

function claimsOf(feed, aheadMs) {
  const grants = new Map();
  for (const event of feed.history.events) {
    if (event.event === "granted" && event.token !== undefined) grants.set(event.token, event.time);
  }
  const locks = locksOf(feed.locks, feed.state?.mount ?? "/", aheadMs, grants);
  const listed = new Set(locks.map((lock) => lock.name));
  const events = feed.history.events.map((event) => {
    const mark = markOf(event);
    const isNotable = mark !== undefined || !(ROUTINE.has(event.event) || event.event === "ran");
    return { name: lockNameOf(event, listed), mark, isNotable, event };
  });
  return { locks, events, tracks: tracksOf(locks, events) };
}

// Builds the model. The locks, events and tracks of the previous model, `before`, are reused if their sources have not
// changed.
export function modelOf(feed, before) {
  const status = feed.status?.value ?? {};
  const aheadMs = Number(status.date_ahead_ms ?? 0);
  const edition = [feed.locks?.version, feed.history.version, feed.history.bytes, Math.round(aheadMs / 1000)].join();
  const { locks, events, tracks } = edition === before?.edition ? before : claimsOf(feed, aheadMs);
  const members = [...(feed.members?.value ?? [])].sort(byName);
  const colours = new Map(members.map((member, index) => [member.name, `colour${index % COLOURS}`]));
  members.sort((a, b) => isWell(a) - isWell(b) || (b.role === "voter") - (a.role === "voter"));
  return {
    edition,
    status,
    aheadMs,
    members,
    locks,
    events,
    tracks,
    jobs: jobsOf(feed.jobs),
    colourOf: (name) => colours.get(String(name)) ?? "",
  };
}

// Returns predicates for the rows that the user has selected. A row must belong to `lock`, unless that is null, and
// contain every word of the filter.
export function selectionOf(lock, filter) {
  const words = filter.toLowerCase().split(/\s+/).filter(Boolean);
  const fits = (text) => words.every((word) => text.includes(word));
  // A row's search text is built only if there is a filter, and is then cached.
  const has = (name, row, textOf) => (lock === null || name === lock) && (words.length === 0 || fits(row.text ??= searchText(name, textOf(row))));
  return {
    isAll: lock === null && words.length === 0,
    isOneLock: lock !== null,
    hasLock: (row) => has(row.name, row, ({ holders, waiters }) => holders.concat(waiters).map(wordsOf).join("\n")),
    hasJob: (row) => has(row.name, row, (job) => searchText(job.state, job.last_end, wordsOf(job.last_run ?? {}))),
    hasClaim: (name, row) => has(name, row, ({ who }) => wordsOf(who)),
    hasEvent: (name, row) => has(name, row, ({ event }) => event.words),
  };
}
