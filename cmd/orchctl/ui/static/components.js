// @ts-check
// The parts that all pages are built from.
import { displayName } from './display_names.js';
import { h } from './dom.js';
import { NONE, capitalize, dateTime, duration } from './format.js';
import { icon } from './icons.js';
import { href, param, setParams } from './router.js';
import { clusterNow, session } from './session.js';
import { toast } from './toast.js';

/** How many rows a table shows at first, and adds on request. */
const TABLE_ROWS = 100;

/** @param {Child} title @param {Child} subtitle @param {...Child} tools */
export const pageHeader = (title, subtitle, ...tools) =>
  h('header.page-header', {}, h('div', {}, h('h1', {}, title), h('p.muted', {}, subtitle)), h('div.tools', {}, tools));

/** @param {Child} title @param {Child} tools @param {...Child} body */
export const card = (title, tools, ...body) =>
  h('section.card', {}, title && h('header', {}, h('h2', {}, title), h('div.tools', {}, tools)), body);

/** @param {string} label @param {Tone} tone */
export const badge = (label, tone) => h('span.badge', { class: tone }, label);

/**
 * A second, quieter line.
 * @param {Child} text
 */
export const detail = (text) => text && h('div.detail', {}, text);

/** @param {string} page @param {string} name */
export const link = (page, name) => (name ? h('a.name', { href: href(page, name) }, name) : NONE);

/**
 * Shows a past time as "5 min ago".
 * @param {string} time
 */
export const ago = (time) => h('time', { title: dateTime(time) }, `${duration(clusterNow() - Date.parse(time))} ago`);

/**
 * Shows a future time as "in 5 min".
 * @param {string} time
 */
export function due(time) {
  const left = Date.parse(time) - clusterNow();
  return h('time', { title: dateTime(time) }, left > 0 ? `in ${duration(left)}` : 'now');
}

/**
 * Sets the quoted commands in a message as code.
 * @param {string} text
 */
export const prose = (text = '') =>
  text.split(/['`]((?:orchctl|orchd|sudo|systemctl|journalctl|docker) [^'`]*)['`]/).map((part, i) => (i % 2 ? h('code', {}, part) : part));

/**
 * A line to type, with a button that copies it.
 * @param {string} line
 */
export function command(line) {
  const onclick = () => navigator.clipboard.writeText(line).then(() => toast('Copied.'), () => toast('The browser did not allow copying.'));
  return h('div.command', {}, h('code', {}, line), h('button.quiet', { type: 'button', 'aria-label': 'Copy', title: 'Copy', onclick }, icon('copy')));
}

/** @param {string} title @param {string} advice @param {...string} lines what to type */
export const empty = (title, advice, ...lines) => h('div.empty', {}, h('h3', {}, title), h('p.muted', {}, prose(advice)), lines.map(command));

export const noMatch = () => empty('Nothing matches', 'Change or clear the filter.');

export const noServices = () => empty('No services yet', 'Deploy one from a spec or a Compose file:', 'orchctl apply -f compose.yaml');

/** @param {Tone} tone @param {string} text */
export const notice = (tone, text) => h('div.notice', { class: tone }, icon(tone), h('p', {}, prose(text)));

/** @param {string} label */
export function filterBox(label) {
  const oninput = (/** @type {{target: HTMLInputElement}} */ event) => setParams({ q: event.target.value });
  const props = { type: 'search', name: 'q', placeholder: label, 'aria-label': label, autocomplete: 'off', spellcheck: 'false' };
  return h('label.filter', {}, h('input', { ...props, value: param('q'), oninput }), h('kbd', { 'aria-hidden': 'true' }, '/'));
}

/**
 * A drop-down list for a URL parameter.
 * @param {string} key
 * @param {string} all the label of no choice
 * @param {string[]} values
 * @param {Record<string, string>} [reset] other parameters to set along with it
 */
export function select(key, all, values, reset = {}) {
  const onchange = (/** @type {{target: HTMLSelectElement}} */ event) => setParams({ ...reset, [key]: event.target.value });
  const options = [...new Set(['', ...values, param(key)])].map((value) => h('option', { key: value, value }, value || all));
  return h('select', { name: key, 'aria-label': key, value: param(key), onchange }, options);
}

/**
 * A row of buttons for a URL parameter.
 * @param {string} key
 * @param {Record<string, string>} labels by value
 */
export const segments = (key, labels) =>
  h('div.segments', { role: 'group', 'aria-label': key }, Object.entries(labels).map(([value, label]) =>
    h('button', { 'aria-pressed': String(param(key) === value), onclick: () => setParams({ [key]: value }) }, label)));

/**
 * A column is its title, its cell and its classes: "num" for figures, "text" for sentences, and
 * on a narrow screen, "optional" to hide it or "double" to widen it.
 * @template T
 * @param {T[]} rows
 * @param {(row: T) => string | number} key
 * @param {[string, (row: T) => Child, string?][]} columns
 */
export function table(rows, key, columns) {
  const limit = Number(param('rows')) || TABLE_ROWS;
  return [
    h('div.table', {}, h('table', {},
      h('thead', {}, h('tr', {}, columns.map(([title, , classes]) => h('th', { scope: 'col', class: classes }, title)))),
      h('tbody', {}, rows.slice(0, limit).map((row) =>
        h('tr', { key: key(row) }, columns.map(([title, cell, classes]) => h('td', { class: classes, 'data-label': title }, cell(row)))))))),
    rows.length > limit && h('footer', {}, `${limit} of ${rows.length}`,
      h('button', { onclick: () => setParams({ rows: String(limit + TABLE_ROWS) }) }, 'Show more')),
  ];
}

/**
 * Shows a resource. If it could not be refreshed, it is greyed and has its age.
 * @template T
 * @param {import('./resources.js').Resource<T>} resource
 * @param {(value: T | null) => Child} view
 */
export function loaded({ value, error, readAt }, view) {
  if (value === undefined) return error ? notice('warn', error) : h('div.empty.muted', { 'aria-busy': 'true' }, 'Loading…');
  const stale = Boolean(error) && session.state === 'live'; // otherwise the whole page is marked
  return [
    stale && notice('warn', `Last updated ${duration(Date.now() - readAt)} ago: ${error}`),
    h('div', { class: stale && 'stale' }, view(value)),
  ];
}

/** @param {Change[]} changes */
export const changeList = (changes) =>
  changes.length > 0 && h('dl.changes', {}, changes.map(({ service, key, from, to }) => [
    h('dt', {}, service && `${service}: `, key === 'name' ? key : displayName(key)),
    h('dd', {}, from && h('del', {}, from), to && h('ins', {}, to)),
  ]));

/** @param {import('./health.js').Problem[]} problems */
export const problemList = (problems) =>
  h('ul.list.scroll', {}, problems.map(({ title, service, reason, cure, tone, since, more = [] }) =>
    h('li.problem', { key: title, class: tone }, icon(tone),
      h('div', {}, h('p', {}, service ? link('services', service) : h('strong', {}, title), title && ' · ', prose(reason)),
        more.map((text) => h('p', {}, prose(capitalize(text)))), h('p.muted', {}, prose(cure))),
      since && detail(ago(since)))));

/**
 * A modal dialog that is open for as long as it is drawn.
 * @param {string} title
 * @param {() => void} onclose
 * @param {...Child} body
 */
export function dialog(title, onclose, ...body) {
  const updated = (/** @type {HTMLDialogElement} */ element) => {
    if (element.dataset.shown) return;
    element.dataset.shown = 'true';
    element.showModal();
  };
  return h('dialog', { 'aria-label': title, onclose, updated }, h('h2', {}, title), body);
}

/** Closing it through the browser returns the focus to where it was. */
export const closeDialog = () => document.querySelector('dialog')?.close();
