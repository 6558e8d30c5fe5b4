// @ts-check
// Keeps the newest snapshot of the cluster, and knows how old it is.
import { get, toAPIError } from './api.js';
import { redraw } from './dom.js';
import { trackShortages } from './health.js';

const POLL_MS = 400;
const TIMEOUT_MS = 3000;
/** A smaller difference between the clocks may just be the age of the figures. */
const MIN_CLOCK_OFFSET_MS = 10000;

let clockOffset = 0;

/** Returns the time to compare with the cluster's timestamps, because the browser's clock may be wrong. */
export const clusterNow = () => Date.now() + clockOffset;

export const session = {
  /** @type {'loading' | 'live' | 'stale' | 'denied' | 'login'} */
  state: 'loading',
  /** @type {Snapshot | undefined} */
  snapshot: undefined,
  /** @type {Cluster | undefined} */
  cluster: undefined,
  /** When the cluster was last read, by this browser's clock. */
  readAt: 0,
  error: '',
};

export async function pollForever() {
  for (;;) {
    if (!document.hidden) await poll();
    redraw();
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
  }
}

async function poll() {
  try {
    const query = session.cluster ? `?have=${session.snapshot?.version}` : '';
    /** @type {Snapshot} */
    const snapshot = await get(`snapshot${query}`, AbortSignal.timeout(TIMEOUT_MS));
    session.snapshot = snapshot;
    session.readAt = Date.now() - snapshot.age_ms;
    session.error = snapshot.error?.message ?? '';
    if (snapshot.data) session.cluster = withEmptyLists(snapshot.data);
    if (snapshot.data?.stats && !snapshot.stale) {
      const offset = Date.parse(snapshot.data.stats.at) - session.readAt;
      clockOffset = Math.abs(offset) >= MIN_CLOCK_OFFSET_MS ? offset : 0;
    }
    if (session.cluster) trackShortages(session.cluster);
    if (snapshot.denied) session.state = 'denied';
    else if (snapshot.stale) session.state = 'stale';
    else session.state = session.cluster ? 'live' : 'loading';
  } catch (error) {
    const { code, message } = toAPIError(error);
    session.state = code === 'unauthorized' ? 'login' : 'stale';
    session.error = message;
  }
  if (session.state === 'denied' || session.state === 'login') session.cluster = undefined;
}

/**
 * Go writes some empty lists as null.
 * @param {Cluster} cluster
 */
function withEmptyLists(cluster) {
  cluster.containers ??= [];
  // A service may be called "constructor".
  cluster.services = Object.assign(Object.create(null), cluster.services);
  cluster.status.services ??= [];
  cluster.status.nodes ??= [];
  cluster.status.pending ??= [];
  cluster.status.impaired ??= [];
  return cluster;
}
