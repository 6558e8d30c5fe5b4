// @ts-check
// Numbers, times and names as text. What was not measured is a dash, never a zero.

export const NONE = '–';

const compact = new Intl.NumberFormat('en', { notation: 'compact', maximumSignificantDigits: 3 });

/** @param {number} [n] */
export const number = (n) => (n == null ? NONE : compact.format(n < 1 ? Number(n.toPrecision(2)) : n));

/** @param {number} [n] */
export const rate = (n) => (n == null ? NONE : `${number(n)}/s`);

/** @param {number} [fraction] */
export function percent(fraction) {
  if (fraction == null) return NONE;
  if (fraction > 0 && fraction < 0.001) return '<0.1%';
  return `${Number((fraction * 100).toFixed(fraction < 0.1 ? 1 : 0))}%`;
}

/** @param {number} [ms] */
export function latency(ms) {
  if (ms == null) return NONE;
  return ms < 999.5 ? `${number(ms)} ms` : `${number(ms / 1000)} s`;
}

/** Where the latency histograms end: those that earlier releases have stored, and the current ones. */
const MAX_PERCENTILES_MS = [4294.9673, 137_438.9535];

/** @param {number} [ms] */
export const percentile = (ms) => (ms && MAX_PERCENTILES_MS.includes(ms) ? `≥ ${latency(ms)}` : latency(ms));

/** @param {number | null} [n] */
export function bytes(n) {
  if (n == null) return NONE;
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'];
  let unit = 0;
  for (; n >= 999.5 && unit < units.length - 1; unit++) n /= 1024;
  return `${number(n)} ${units[unit]}`;
}

/** @param {number} ms */
export function duration(ms) {
  const seconds = Math.max(0, Math.round(ms / 1000));
  if (seconds < 120) return `${seconds} s`;
  if (seconds < 2 * 3600) return `${Math.round(seconds / 60)} min`;
  if (seconds < 2 * 86400) return `${Math.round(seconds / 3600)} h`;
  return `${Math.round(seconds / 86400)} days`;
}

/**
 * Returns the local time of day, as "14:05:09".
 * @param {number | string} time
 */
export function clock(time) {
  const date = new Date(time);
  return [date.getHours(), date.getMinutes(), date.getSeconds()].map(twoDigits).join(':');
}

/** @param {number | string} time */
export function dateTime(time) {
  const date = new Date(time);
  return `${[date.getFullYear(), date.getMonth() + 1, date.getDate()].map(twoDigits).join('-')} ${clock(time)}`;
}

/** @param {number} n */
const twoDigits = (n) => String(n).padStart(2, '0');

/** @param {number} n @param {string} noun */
export const plural = (n, noun) => `${n.toLocaleString('en')} ${noun}${n === 1 ? '' : 's'}`;

/** @param {string} text */
export const capitalize = (text) => text.charAt(0).toUpperCase() + text.slice(1);

// The same as terminalControlRE in fsm/plain_text.go, which explains it.
const TERMINAL_CONTROL = new RegExp([
  /(?:\x1b\[|\x9b)[0-?]*[ -/]*[@-~]?/,
  /(?:\x1b[\]PX^_]|[\x90\x98\x9d-\x9f])[^\x07\x1b\x9c\n]*/,
  /\x1b[ -/]*[0-~]?/,
  /[\x00-\x08\x0e-\x1f\x7f-\x9f\u061c\u200b\u200e\u200f\u202a-\u202e\u2066-\u2069\ufeff]/,
].map((part) => part.source).join('|'), 'g');

/**
 * Removes escape sequences and control characters from a text that may quote a container.
 * @param {string} text
 */
export const plainText = (text) => text.replace(TERMINAL_CONTROL, '');
