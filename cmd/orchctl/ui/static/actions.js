// @ts-check
// Action buttons, and the dialog that shows an action's command and effects before it runs.
import { post, toAPIError } from './api.js';
import { changeList, closeDialog, command, dialog, notice, prose } from './components.js';
import { h, redraw } from './dom.js';
import { session } from './session.js';
import { toast } from './toast.js';

const DISRUPTIVE = ['stop', 'drain'];

/**
 * @typedef {object} Prompt
 * @property {string} label
 * @property {Action} action
 * @property {string} count the text in the scale dialog's field
 * @property {'checking' | 'ready' | 'running' | 'failed' | 'unknown'} phase
 * @property {Preview} [preview]
 * @property {string} [error]
 */
/** @type {Prompt | undefined} */
let current;

/**
 * Returns nothing if the user's role does not allow the action.
 * @param {string} label
 * @param {Action} action
 */
export function actionButton(label, action) {
  if (!session.snapshot?.actions?.includes(action.action)) return false;
  const onclick = () => {
    current = { label, action, count: String(action.count ?? ''), phase: 'checking' };
    preview(current, action);
  };
  return h('button', { 'data-action': action.action, onclick }, label);
}

/** @param {Prompt} prompt @param {Action} action */
async function preview(prompt, action) {
  Object.assign(prompt, { action, phase: 'checking', error: undefined });
  redraw();
  const result = await post('preview', action).then(
    (response) => ({ phase: 'ready', preview: response }),
    (error) => ({ phase: 'failed', preview: undefined, error: toAPIError(error).message }),
  );
  if (prompt.action === action) Object.assign(prompt, result); // the count may have changed meanwhile
  redraw();
}

/** @param {Prompt} prompt */
async function run(prompt) {
  if (prompt.phase !== 'ready') return;
  prompt.phase = 'running';
  redraw();
  try {
    toast((await post('run', { id: prompt.preview?.id })).message);
    if (current === prompt) closeDialog();
  } catch (error) {
    const { code, message } = toAPIError(error);
    prompt.phase = code === 'disconnected' || code === 'outcome_unknown' ? 'unknown' : 'failed';
    prompt.error = code === 'disconnected' ? "orchctl did not respond. Check with 'orchctl events' whether the action has run." : message;
    if (current !== prompt) toast(`${prompt.label}: ${prompt.error}`);
  }
  redraw();
}

/** @param {Prompt} prompt */
function countField(prompt) {
  const disabled = prompt.phase === 'running';
  const setCount = (/** @type {string} */ text) => {
    prompt.count = text;
    if (text === 'auto') return preview(prompt, { ...prompt.action, count: 0 });
    if (/^[1-9]\d{0,5}$/.test(text)) return preview(prompt, { ...prompt.action, count: Number(text) });
    const error = 'Enter a number from 1, or "auto". To run no containers, stop the service.';
    Object.assign(prompt, { action: { ...prompt.action, count: undefined }, phase: 'checking', preview: undefined, error });
    return redraw();
  };
  const oninput = (/** @type {{target: HTMLInputElement}} */ event) => setCount(event.target.value);
  const onfocus = (/** @type {{target: HTMLInputElement}} */ event) => event.target.select();
  return h('div.tools', {},
    h('label.tools', {}, 'Containers',
      h('input', { name: 'count', inputmode: 'numeric', size: 5, autocomplete: 'off', value: prompt.count, disabled, oninput, onfocus })),
    h('button', { type: 'button', disabled, onclick: () => setCount('auto') }, 'Use autoscaling'));
}

export function actionDialog() {
  const prompt = current;
  if (!prompt) return false;
  const { label, action, phase, error, preview: plan } = prompt;
  const onclose = () => {
    current = undefined;
    redraw();
  };
  const onsubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    run(prompt);
  };
  return dialog(plan?.title ?? `${label} ${action.service ?? action.node ?? action.volume}`, onclose, h('form', { onsubmit },
    action.action === 'scale' && countField(prompt),
    !plan && !error && h('p.muted', {}, 'Checking what this will do…'),
    plan && [
      h('ul.effects', {}, plan.effects.map((effect) => h('li', {}, prose(effect)))),
      changeList(plan.changes),
      plan.warnings.map((warning) => notice('warn', warning)),
      command(plan.command),
    ],
    error && h('div', { role: 'alert' }, notice('bad', error)),
    h('footer', {},
      h('button', { type: 'button', onclick: closeDialog }, phase === 'running' || phase === 'unknown' ? 'Close' : 'Cancel'),
      phase === 'failed' && h('button', { type: 'button', onclick: () => preview(prompt, action) }, 'Check again'),
      h('button.primary', { 'data-confirm': true, class: DISRUPTIVE.includes(action.action) && 'danger', disabled: phase !== 'ready' },
        phase === 'running' ? 'Working…' : label))));
}
