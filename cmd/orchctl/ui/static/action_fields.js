// @ts-check
// The fields that some actions have in their dialog.
import { detail } from './components.js';
import { h, redraw } from './dom.js';

/** @typedef {import('./actions.js').Prompt} Prompt */
/** @typedef {{target: HTMLInputElement}} FieldEvent */
/** @typedef {(change: Partial<Action>) => void} Edit changes the action, and previews it again */

/** Keeps the browser from remembering, correcting or sending away what is typed. */
const VERBATIM = { autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false' };

/**
 * Returns what the user must still enter before the action has a preview, or ''.
 * @param {Action} action
 */
export function missingInput({ action, count, variable, services }) {
  if (action === 'scale' && count === undefined) {
    return 'Enter a number from 1, or "auto". To run no containers, stop the service.';
  }
  if (variable === '') return 'Enter the name of the variable.';
  return services?.length === 0 ? 'Choose at least one service.' : '';
}

/** @param {Prompt} prompt @param {Edit} edit */
export function countField(prompt, edit) {
  const setCount = (/** @type {string} */ text) => {
    prompt.text = text;
    if (text === 'auto') edit({ count: 0 });
    else edit({ count: /^[1-9]\d{0,5}$/.test(text) ? Number(text) : undefined });
  };
  const oninput = (/** @type {FieldEvent} */ event) => setCount(event.target.value);
  const onfocus = (/** @type {FieldEvent} */ event) => event.target.select();
  return h('div.tools', {},
    h('label.tools', {}, 'Containers',
      h('input', { ...VERBATIM, name: 'count', inputmode: 'numeric', size: 5, value: prompt.text, oninput, onfocus })),
    h('button', { type: 'button', onclick: () => setCount('auto') }, 'Use autoscaling'));
}

/** @param {Prompt} prompt */
export function projectNameField(prompt) {
  const oninput = (/** @type {FieldEvent} */ event) => {
    prompt.text = event.target.value;
    redraw();
  };
  return h('label.field', {}, h('span', {}, 'Type ', h('strong', {}, prompt.action.project), ' to confirm'),
    h('input', { ...VERBATIM, name: 'project', value: prompt.text, oninput }));
}

/** @param {Prompt} prompt @param {Edit} edit */
export function variableFields(prompt, edit) {
  const oninput = (/** @type {FieldEvent} */ event) => edit({ variable: event.target.value.trim() });
  return [
    !prompt.initial.variable &&
      h('label.field', {}, 'Name', h('input.mono', { ...VERBATIM, name: 'variable', oninput })),
    // An input would drop the line breaks of a pasted key. Only this element ever has the value: see takeValue.
    h('label.field', {}, 'Value', h('textarea.mono', { ...VERBATIM, name: 'value', rows: 2, required: true }),
      detail('It is stored encrypted, and never shown again. Each attempt empties this field.')),
  ];
}

/**
 * Returns the value of the variable, if the form has one, and removes it from the page.
 * @param {HTMLFormElement} form
 */
export function takeValue(form) {
  const field = form.querySelector('textarea');
  const value = field?.value;
  if (field) field.value = '';
  return value;
}

/** @param {Prompt} prompt @param {string[]} names @param {Edit} edit */
export function servicesField(prompt, names, edit) {
  const checkbox = (/** @type {string} */ name) => {
    const onchange = (/** @type {FieldEvent} */ event) => {
      const others = (prompt.action.services ?? []).filter((other) => other !== name);
      edit({ services: event.target.checked ? [...others, name].sort() : others });
    };
    const checked = prompt.action.services?.includes(name);
    return h('label.choice', { key: name }, h('input', { type: 'checkbox', value: name, checked, onchange }), name);
  };
  return h('fieldset', {}, h('legend', {}, 'Services'), h('div.tools', {}, names.map(checkbox)));
}
