// @ts-check
// The period that the charts and the table of requests cover, and the controls that choose it.
import { segments } from './components.js';
import { h } from './dom.js';
import { dateTime } from './format.js';
import { param, setParams } from './router.js';
import { clusterNow } from './session.js';

const RANGES = { '': '5 min', '1h': '1 h', '6h': '6 h', '24h': '24 h', '7d': '7 d', '30d': '30 d', custom: 'Custom' };
/** @type {Record<string, number>} */
const UNIT_MS = { s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 };
const RETENTION_MS = 30 * UNIT_MS.d;

/**
 * Returns the period in the URL, or why there is none. Without `until` it ends now. `every` is how often to read it.
 * @returns {{ms: number, every: number, until?: number, error?: undefined} | {error: string}}
 */
export function period() {
  const [, count, unit] = (param('range') || '5m').match(/^(\d+)([smhd])$/) ?? [];
  const until = param('range') === 'custom' ? Date.parse(param('to')) : undefined;
  const ms = until === undefined ? Number(count) * UNIT_MS[unit] : until - Date.parse(param('from'));
  const end = until ?? clusterNow();
  if (Number.isNaN(ms)) return { error: 'Choose a range, or a date and time for both From and To.' };
  if (ms <= 0) return { error: 'From must be before To.' };
  if (ms > RETENTION_MS || end - ms >= clusterNow() || end <= clusterNow() - RETENTION_MS) {
    return { error: 'Choose a period within the last 30 days.' };
  }
  return { ms, until, every: ms > 6 * UNIT_MS.h ? 60_000 : 10_000 };
}

/** The field has local time, and the URL has UTC. @param {string} name @param {string} label */
function timeField(name, label) {
  const value = Date.parse(param(name)) ? dateTime(param(name)).slice(0, 16).replace(' ', 'T') : '';
  // Only a change of the URL replaces what is being typed.
  const updated = (/** @type {HTMLInputElement} */ input) => {
    if (input.defaultValue !== value) input.value = input.defaultValue = value;
  };
  return h('label.tools', {}, label, h('input', { type: 'datetime-local', name, required: true, updated }));
}

export function periodControls() {
  const onsubmit = (/** @type {SubmitEvent & {target: HTMLFormElement}} */ event) => {
    event.preventDefault();
    const utc = (/** @type {string} */ name) => new Date(event.target[name].value).toJSON() ?? '';
    setParams({ from: utc('from'), to: utc('to') });
  };
  return h('div.tools', {}, segments('range', RANGES), param('range') === 'custom' &&
    h('form.tools', { onsubmit }, timeField('from', 'From'), timeField('to', 'To'), h('button', {}, 'Show')));
}
