// Polls the web server and keeps a local copy of each data source: status, members, locks, jobs and history.
// client-tools/web/http.h lists the URLs.

const POLL_MS = 500;
const FIRST_POLL_MS = 100;
const ANSWER_MS = 4000;
const DOWNLOAD_MS = 60000;

export const feed = {
  server: "connecting", // or "up", "gone", "replaced"
  state: null, // the latest response from the URL "state"
  stateAt: 0, // when that response arrived, by the browser's clock
  // The latest output of each source as { version, time, value }, or null until it has been fetched.
  status: null,
  members: null,
  locks: null,
  jobs: null,
  history: { version: 0, bytes: 0, events: [] },
};

// The current time by the web server's clock, because the browser's clock may be wrong.
export const serverTime = () => (feed.state?.time ?? 0) + Date.now() - feed.stateAt;

async function get(address, timeoutMs) {
  const response = await fetch(address, { signal: AbortSignal.timeout(timeoutMs) });
  if (!response.ok) throw response;
  return response;
}

// fetchOutput() and fetchHistory() return whether they received new data.
async function fetchOutput(name, { version }) {
  if (version === (feed[name]?.version ?? 0)) return false;
  const response = await get(name, DOWNLOAD_MS);
  feed[name] = { version, time: Number(response.headers.get("Lockfs-Time")), value: await response.json() };
  return true;
}

async function fetchHistory(name, { version, bytes }) {
  // If the history has a new version, keep showing the old events until all new ones have arrived.
  const history = version === feed.history.version ? feed.history : { version, bytes: 0, events: [] };
  const before = history.bytes;
  while (history.bytes < bytes) {
    const response = await get(`${name}?version=${version}&from=${history.bytes}`, DOWNLOAD_MS);
    const piece = await response.arrayBuffer();
    if (piece.byteLength === 0) break;
    for (const line of new TextDecoder().decode(piece).split("\n").slice(0, -1)) {
      const event = JSON.parse(line);
      if (event.seq <= history.events.at(-1)?.seq) history.events = []; // the cluster was restored
      history.events.push(event);
    }
    history.bytes += piece.byteLength;
  }
  if (history.bytes > before) feed.history = history;
  return history.bytes > before;
}

const fetchers = { status: fetchOutput, members: fetchOutput, locks: fetchOutput, jobs: fetchOutput, history: fetchHistory };
const inFlight = new Set();
const rightAt = {};

// When the local copy of a source was last known to be up to date, by serverTime(), or undefined if it never was.
export const lastRight = (name) => rightAt[name];

async function update(name, state, onChange) {
  if (inFlight.has(name)) return;
  inFlight.add(name);
  try {
    if (await fetchers[name](name, state[name])) onChange();
    if (state[name].age_ms !== undefined) rightAt[name] = state.time - state[name].age_ms;
  } catch {
    // Keep the old copy. The page shows its age, and the next poll retries.
  }
  inFlight.delete(name);
}

async function poll(onChange) {
  try {
    feed.state = await (await get("state", ANSWER_MS)).json();
    feed.stateAt = Date.now();
    feed.server = "up";
    for (const name of Object.keys(fetchers)) update(name, feed.state, onChange);
  } catch (failure) {
    feed.server = failure.status === 403 ? "replaced" : "gone";
  }
}

// The polling loop. A hidden tab sends no requests, so that the web server can stop reading from lockfs.
export async function follow(onChange) {
  while (feed.server !== "replaced") {
    if (!document.hidden) await poll(onChange);
    const isStarting = feed.server === "up" && feed.locks === null && !feed.state.locks.has_failed
      && feed.state.locks.waited_ms < ANSWER_MS;
    await new Promise((resolve) => setTimeout(resolve, isStarting ? FIRST_POLL_MS : POLL_MS));
  }
}
