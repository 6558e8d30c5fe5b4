// @ts-check
// Data beyond the snapshot. A page calls load while it draws; what no page asks for is dropped.
import { get, toAPIError } from './api.js';
import { redraw } from './dom.js';
import { session } from './session.js';

const REFRESH_MS = 3000;
const TIMEOUT_MS = 30_000;
/** The shortest pause between two requests for a path, however many events there are. */
const MIN_PAUSE_MS = 300;

/** @template T @typedef {{value?: T | null, error?: string, readAt: number}} Resource */
/** @typedef {Resource<any> & {used: boolean, triedAt: number, version?: unknown, active?: AbortController}} Entry */
/** @type {Map<string, Entry>} */
const cache = new Map();

/**
 * Returns what is known of an API path. It is read again after `every` ms, and when `version`
 * changes, which by default is at each cluster event. A path that changes with time needs a constant `key`.
 * @param {string} path
 * @param {{every?: number, version?: unknown, key?: string}} options
 * @returns {Resource<any>}
 */
export function load(path, { every = REFRESH_MS, version = session.cluster?.last_event, key = path } = {}) {
  const entry = cache.get(key) ?? { readAt: 0, triedAt: -Infinity, used: true };
  cache.set(key, entry);
  entry.used = true;
  if (!entry.active && performance.now() - entry.triedAt >= (entry.version === version ? every : MIN_PAUSE_MS)) {
    entry.version = version;
    refresh(path, entry);
  }
  return entry;
}

/** @param {string} path @param {Entry} entry */
async function refresh(path, entry) {
  entry.active = new AbortController();
  const timer = setTimeout(() => entry.active?.abort(), TIMEOUT_MS);
  try {
    entry.value = await get(`v1/${path}`, entry.active.signal);
    entry.readAt = Date.now();
    entry.error = undefined;
  } catch (error) {
    entry.error = entry.active.signal.aborted ? 'The cluster did not respond in time.' : toAPIError(error).message;
  }
  clearTimeout(timer);
  entry.triedAt = performance.now();
  entry.active = undefined;
  redraw();
}

/** Drops everything that was not asked for since the last call. */
export function dropUnused() {
  for (const [key, entry] of cache) {
    if (!entry.used) {
      entry.active?.abort();
      cache.delete(key);
    }
    entry.used = false;
  }
}
