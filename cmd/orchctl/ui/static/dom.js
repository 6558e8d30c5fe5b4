// @ts-check
// Pages describe what they show with h, and render changes only what differs. Elements therefore
// keep their focus, selection and scroll position. A string only ever becomes a text node.

import { plainText } from './format.js';

const SVG = 'http://www.w3.org/2000/svg';

/** @typedef {{node: Element | Text, view?: VNode | string}} Mounted */
/** @type {WeakMap<Element, Map<string, Mounted>>} */
const mounted = new WeakMap();

/**
 * Describes an element. Props are attributes, except for `key` (its identity in a list), `on…`
 * (handlers), `style` (CSS properties), `value`, and `updated` (called with the rendered element).
 * @param {string} selector a tag with classes, such as "div.card.wide"
 * @param {Record<string, any>} [props]
 * @param {...Child} children
 * @returns {VNode}
 */
export function h(selector, props = {}, ...children) {
  const [tag, ...classes] = selector.split('.');
  if (props.class) classes.push(props.class);
  return { tag, props: { ...props, class: classes.join(' ') || undefined }, children };
}

/** @param {Element} parent @param {Child[]} children */
export function render(parent, children) {
  const wanted = flatten(children, '', new Map());
  const current = mounted.get(parent) ?? new Map();
  mounted.set(parent, current);
  // Removing comes first, so that the rest need not move: a moved element loses its focus.
  for (const [key, { node }] of current) {
    if (wanted.has(key)) continue;
    node.remove();
    current.delete(key);
  }
  let next = parent.firstChild;
  for (const [key, view] of wanted) {
    const entry = current.get(key) ?? { node: create(parent, view) };
    current.set(key, entry);
    if (entry.node === next) next = entry.node.nextSibling;
    else parent.insertBefore(entry.node, next);
    if (entry.view !== view) update(entry, view);
  }
}

/**
 * Gives each child an identity. Omitted children keep their position, so their siblings stay the same.
 * @param {Child[]} children
 * @param {string} path
 * @param {Map<string, VNode | string>} out
 */
function flatten(children, path, out) {
  children.forEach((child, i) => {
    if (typeof child === 'boolean' || child == null || child === '') return;
    if (Array.isArray(child)) flatten(child, `${path}${i}/`, out);
    else if (typeof child !== 'object') out.set(path + i, String(child));
    else {
      let key = `${path}${child.tag}:${child.props.key ?? `#${i}`}`;
      while (out.has(key)) key += '+';
      out.set(key, child);
    }
  });
  return out;
}

/** @param {Element} parent @param {VNode | string} view */
function create(parent, view) {
  if (typeof view === 'string') return new Text();
  if (view.tag === 'svg' || parent.namespaceURI === SVG) return document.createElementNS(SVG, view.tag);
  return document.createElement(view.tag);
}

/** @param {Mounted} entry @param {VNode | string} view */
function update(entry, view) {
  const old = typeof entry.view === 'object' ? entry.view.props : {};
  entry.view = view;
  if (typeof view === 'string') {
    entry.node.nodeValue = plainText(view);
    return;
  }
  const element = /** @type {HTMLInputElement} */ (entry.node);
  for (const name in { ...old, ...view.props }) {
    if (old[name] !== view.props[name]) setProp(element, name, view.props[name], old[name]);
  }
  render(element, view.children);
  // A select takes a value only once it has its options.
  if ('value' in view.props && element.value !== view.props.value) element.value = view.props.value;
  view.props.updated?.(element);
}

/** @param {HTMLElement} element @param {string} name @param {any} value @param {any} old */
function setProp(element, name, value, old) {
  if (name === 'key' || name === 'updated' || name === 'value') return;
  if (name.startsWith('on')) Reflect.set(element, name, value);
  else if (name === 'style') {
    for (const key in { ...old, ...value }) element.style.setProperty(key, value?.[key] ?? '');
  } else if (value === false || value == null) element.removeAttribute(name);
  else element.setAttribute(name, value === true ? '' : plainText(String(value)));
}

let draw = () => {};
let scheduled = false;

/**
 * Sets the function that redraw calls.
 * @param {() => void} callback
 */
export function onRedraw(callback) {
  draw = callback;
}

/** Draws the page in the next frame. A hidden tab has no frames, and so does no work. */
export function redraw() {
  if (scheduled) return;
  scheduled = true;
  requestAnimationFrame(() => {
    scheduled = false;
    draw();
  });
}
