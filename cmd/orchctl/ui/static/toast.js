// @ts-check
import { h, redraw } from './dom.js';

const VISIBLE_MS = 8000;

let message = '';
let timer = 0;

/**
 * Shows a message for a few seconds, in place of the previous one.
 * @param {string} text
 */
export function toast(text) {
  message = text;
  clearTimeout(timer);
  if (text) timer = setTimeout(() => toast(''), VISIBLE_MS);
  redraw();
}

export const toastView = () => h('div', { id: 'toasts', role: 'status' }, message && h('div.toast', {}, message));
