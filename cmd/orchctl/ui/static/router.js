// @ts-check
// The page and its filters are in the URL's fragment, so that links and the back button work.
import { redraw } from './dom.js';

/** Splits "#/services/web?range=1h" into its parts. */
export function route() {
  const [, page = '', name = '', query = ''] = location.hash.match(/^#\/([^/?]*)\/?([^?]*)\??(.*)$/) ?? [];
  return { page, name, query: new URLSearchParams(query) };
}

/** @param {string} key */
export const param = (key) => route().query.get(key) ?? '';

/**
 * Changes parameters without adding to the history.
 * @param {Record<string, string>} values
 */
export function setParams(values) {
  const { page, name, query } = route();
  for (const [key, value] of Object.entries(values)) {
    if (value) query.set(key, value);
    else query.delete(key);
  }
  history.replaceState(null, '', href(page, name, Object.fromEntries(query)));
  redraw();
}

/** @param {string} page @param {string} [name] @param {Record<string, string>} [params] */
export function href(page, name = '', params = {}) {
  const query = String(new URLSearchParams(params));
  return `#/${page}${name && `/${name}`}${query && `?${query}`}`;
}

/** Returns a test for the words in the filter box: each must occur, or with a leading "-" must not. */
export function textFilter() {
  const words = param('q').toLowerCase().split(/\s+/).filter(Boolean);
  return (/** @type {string} */ text) =>
    words.every((word) => (/^-./.test(word) ? !text.toLowerCase().includes(word.slice(1)) : text.toLowerCase().includes(word)));
}
