// Keeps a copy of what the server has. client-tools/web/http.h lists the addresses.

const POLL_MS = 500;
const FIRST_POLL_MS = 100;
const ANSWER_MS = 4000;
const DOWNLOAD_MS = 60000;

export const feed = {
  server: "connecting", // or "up", "gone", "replaced"
  state: null, // the last answer to "state"
  stateAt: 0, // when that came, by the clock of the browser
  // Each of these is null, or has the `version`, the `time` and the `value` of its last output.
  status: null,
  members: null,
  locks: null,
  jobs: null,
  history: { version: 0, bytes: 0, events: [] },
};

// The present by the clock of the server, since that of the browser may be wrong.
export const serverTime = () => (feed.state?.time ?? 0) + Date.now() - feed.stateAt;

async function get(address, timeoutMs) {
  const response = await fetch(address, { signal: AbortSignal.timeout(timeoutMs) });
  if (!response.ok) throw response;
  return response;
}

// These two return whether they have got something.
async function fetchOutput(name, { version }) {
  if (version === (feed[name]?.version ?? 0)) return false;
  const response = await get(name, DOWNLOAD_MS);
  feed[name] = { version, time: Number(response.headers.get("Lockfs-Time")), value: await response.json() };
  return true;
}

async function fetchHistory(name, { version, bytes }) {
  // The old events stay on the page until all new ones are there.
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
const underWay = new Set();
const rightAt = {};

// When the page's copy of a source was last known to be right, by serverTime(). It is undefined if it never was.
export const lastRight = (name) => rightAt[name];

async function update(name, state, onChange) {
  if (underWay.has(name)) return;
  underWay.add(name);
  try {
    if (await fetchers[name](name, state[name])) onChange();
    if (state[name].age_ms !== undefined) rightAt[name] = state.time - state[name].age_ms;
  } catch {
    // The copy grows older, which the page shows, and the next poll tries again.
  }
  underWay.delete(name);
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

// A hidden tab asks nothing, so the server stops reading.
export async function follow(onChange) {
  while (feed.server !== "replaced") {
    if (!document.hidden) await poll(onChange);
    const isStarting = feed.server === "up" && feed.locks === null && !feed.state.locks.has_failed
      && feed.state.locks.waited_ms < ANSWER_MS;
    await new Promise((resolve) => setTimeout(resolve, isStarting ? FIRST_POLL_MS : POLL_MS));
  }
}
