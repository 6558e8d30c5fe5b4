// @ts-check
// Action buttons, and the dialog that shows an action's command and effects before it runs.
import {
  countField, missingInput, projectNameField, servicesField, takeValue, variableFields,
} from './action_fields.js';
import { post, toAPIError } from './api.js';
import { changeList, closeDialog, command, dialog, notice, prose } from './components.js';
import { h, redraw } from './dom.js';
import { projectServices } from './projects.js';
import { rollbackProgress } from './rollback_progress.js';
import { session } from './session.js';
import { toast } from './toast.js';

const DISRUPTIVE = ['stop', 'drain', 'data-rollback', 'env-unset'];
const NO_RESPONSE = "orchctl did not respond. Check with 'orchctl events' whether the action has run.";

/**
 * @typedef {object} Prompt
 * @property {string} label of the button that confirms
 * @property {Action} initial
 * @property {Action} action with the user's edits
 * @property {string} text in the field for a count or for the project's name
 * @property {'checking' | 'ready' | 'running' | 'following' | 'failed' | 'unknown'} phase
 * @property {Preview} [preview]
 * @property {StartedRollback} [rollback] that the dialog follows
 * @property {string} [error]
 */
/** @type {Prompt | undefined} */
let current;

/** @param {string} action */
export const mayRun = (action) => Boolean(session.snapshot?.actions?.includes(action));

/**
 * Returns nothing if the user's role does not allow the action.
 * @param {string} label
 * @param {Action} action
 * @param {string} [confirmLabel]
 */
export function actionButton(label, action, confirmLabel = label) {
  if (!mayRun(action.action)) return false;
  const onclick = () => {
    current = { label: confirmLabel, initial: action, action, text: String(action.count ?? ''), phase: 'checking' };
    preview(current, action);
  };
  return h('button', { 'data-action': action.action, onclick }, label);
}

/** @param {Prompt} prompt @param {Action} action */
async function preview(prompt, action) {
  Object.assign(prompt, { action, phase: 'checking', error: undefined });
  redraw();
  if (missingInput(action)) {
    prompt.preview = undefined;
    return;
  }
  const result = await post('preview', action).then(
    (response) => ({ phase: 'ready', preview: response }),
    (error) => ({ phase: 'failed', preview: undefined, error: toAPIError(error).message }),
  );
  if (prompt.action === action) Object.assign(prompt, result); // a field may have changed meanwhile
  redraw();
}

/** @param {Prompt} prompt */
const needsProjectName = ({ action }) => action.action === 'data-rollback';

/** @param {Prompt} prompt */
const canConfirm = (prompt) =>
  prompt.phase === 'ready' && (!needsProjectName(prompt) || prompt.text.trim() === prompt.action.project);

/** Moves the focus from a button that is about to be disabled or removed. */
const keepFocusInDialog = () => /** @type {HTMLElement} */ (document.querySelector('[data-close]')).focus();

/** @param {Prompt} prompt @param {HTMLFormElement} form */
async function run(prompt, form) {
  if (!canConfirm(prompt)) return;
  prompt.phase = 'running';
  keepFocusInDialog();
  redraw();
  try {
    const project = needsProjectName(prompt) ? prompt.text.trim() : undefined;
    const { message, rollback } = await post('run', { id: prompt.preview?.id, project, value: takeValue(form) });
    if (current === prompt && rollback) {
      prompt.rollback = rollback;
      prompt.phase = 'following';
    } else {
      toast(message);
      if (current === prompt) closeDialog();
    }
  } catch (error) {
    const { code, message } = toAPIError(error);
    prompt.phase = code === 'disconnected' || code === 'outcome_unknown' ? 'unknown' : 'failed';
    prompt.error = code === 'disconnected' ? NO_RESPONSE : message;
    if (current !== prompt) toast(`${prompt.label}: ${prompt.error}`);
  }
  redraw();
}

/**
 * Returns the fields that the preview depends on.
 * @param {Cluster} cluster @param {Prompt} prompt
 */
function fields(cluster, prompt) {
  const edit = (/** @type {Partial<Action>} */ change) => preview(prompt, { ...prompt.action, ...change });
  const { action, project = '', services = [] } = prompt.initial;
  if (action === 'scale') return countField(prompt, edit);
  if (action === 'env-unset') return servicesField(prompt, services, edit);
  if (action !== 'env-set') return null;
  const names = new Set([...projectServices(cluster, project).map((s) => s.name), ...services]);
  return [variableFields(prompt, edit), servicesField(prompt, [...names], edit)];
}

/** @param {Cluster} cluster @param {Prompt} prompt */
function planView(cluster, prompt) {
  const { action, phase, error, preview: plan } = prompt;
  return h('fieldset.plan', { disabled: phase === 'running' },
    fields(cluster, prompt),
    !plan && !error && h('p.muted', { role: 'status' }, missingInput(action) || 'Checking what this will do…'),
    plan && [
      plan.warnings.map((warning) => notice('warn', warning)),
      plan.effects.length > 0 && h('ul.effects', {}, plan.effects.map((effect) => h('li', {}, prose(effect)))),
      changeList(plan.changes),
      command(plan.command),
    ],
    needsProjectName(prompt) && projectNameField(prompt),
    error && h('div', { role: 'alert' }, notice('bad', error)));
}

/** @param {Prompt} prompt */
function buttons(prompt) {
  const { label, action, phase } = prompt;
  const wasSent = ['running', 'following', 'unknown'].includes(phase);
  const style = DISRUPTIVE.includes(action.action) && 'danger';
  const checkAgain = () => {
    keepFocusInDialog();
    preview(prompt, action);
  };
  return h('footer', {},
    h('button', { type: 'button', 'data-close': true, onclick: closeDialog }, wasSent ? 'Close' : 'Cancel'),
    phase === 'failed' && h('button', { type: 'button', onclick: checkAgain }, 'Check again'),
    phase !== 'following' && h('button.primary', { 'data-confirm': true, class: style, disabled: !canConfirm(prompt) },
      phase === 'running' ? 'Working…' : prompt.preview?.label ?? label));
}

/** @param {Cluster} cluster */
export function actionDialog(cluster) {
  const prompt = current;
  if (!prompt) return false;
  const { label, action, rollback, preview: plan } = prompt;
  const onclose = () => {
    current = undefined;
    redraw();
  };
  const onsubmit = (/** @type {Event & {target: HTMLFormElement}} */ event) => {
    event.preventDefault();
    run(prompt, event.target);
  };
  const title = plan?.title ?? `${label} ${action.service ?? action.node ?? action.volume ?? `in ${action.project}`}`;
  const body = rollback
    ? rollbackProgress(cluster, action.project ?? '', rollback)
    : planView(cluster, prompt);
  return dialog(title, onclose, h('form', { onsubmit }, body, buttons(prompt)));
}
