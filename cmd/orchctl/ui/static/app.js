// @ts-check
// The entry point: draws the navigation and the current page whenever something has changed.
import { actionDialog } from './actions.js';
import { login } from './api.js';
import { clearCursor } from './chart.js';
import { closeDialog, detail, empty, notice } from './components.js';
import { h, onRedraw, redraw, render } from './dom.js';
import { duration } from './format.js';
import { problems } from './health.js';
import { icon } from './icons.js';
import { handleKey, helpDialog, showHelp } from './keyboard.js';
import { closeLogs, suspendLogs } from './pages/logs.js';
import { dropUnused } from './resources.js';
import { href, route } from './router.js';
import { SECTIONS } from './sections.js';
import { pollForever, session } from './session.js';
import { applyTheme, toggleTheme } from './theme.js';
import { toastView } from './toast.js';

const root = /** @type {HTMLElement} */ (document.getElementById('app'));
let drawnPath = '/';

const logo = () => h('a.logo', { href: href('') }, h('img', { src: '/icon.svg', alt: '' }), 'orch');

const focusContent = () => document.querySelector('main')?.focus({ preventScroll: true });

/** @param {Cluster} cluster @param {string} page */
function sidebar(cluster, page) {
  const { node, user, role } = session.snapshot ?? {};
  const count = problems(cluster).filter((p) => p.tone !== 'info').length;
  const live = session.state === 'live';
  return h('aside', {}, logo(),
    h('nav', { 'aria-label': 'Pages' }, SECTIONS.map(({ path, title }) =>
      h('a', { href: href(path), 'aria-current': path === page && 'page' }, icon(path || 'overview'), title,
        path === '' && count > 0 && h('span.count', { title: 'Problems' }, count)))),
    h('div.session', {},
      h('div', {},
        h('span.key', { id: 'connection', class: live ? 'good' : 'warn' }, live ? `Live via ${node}` : 'Reconnecting'),
        detail([user, role, cluster.projects?.join(', ')].filter(Boolean).join(' · '))),
      h('button.quiet', { 'data-shortcut': 't', title: 'Light or dark', onclick: toggleTheme }, icon('theme')),
      h('button.quiet', { 'data-shortcut': '?', title: 'Keyboard shortcuts', onclick: () => showHelp(true) }, icon('keyboard'))));
}

/** Explains why there is no cluster to show. */
function unavailable() {
  if (session.state === 'login') return empty('You need a new link', "A link works once. Press Enter in the terminal where 'orchctl ui' runs to get a new link.");
  if (session.state === 'denied') return empty('Access denied', session.error);
  if (session.cluster) return empty('This node is not in a cluster', 'Create one, or join one:', 'orchctl init', 'orchctl join ADDR --token TOKEN');
  return empty('Connecting to the cluster…', session.error);
}

/** @param {Cluster} cluster @param {string} page @param {string} name */
function dashboard(cluster, page, name) {
  const section = SECTIONS.find(({ path }) => path === page);
  const content = name ? section?.item?.(cluster, name) : section?.page(cluster);
  const stale = session.state === 'stale';
  const title = `${name || section?.title || 'Not found'} · orch`;
  if (document.title !== title) document.title = title;
  return [
    h('button.skip', { onclick: focusContent }, 'Skip to content'),
    sidebar(cluster, page),
    h('div.content', { class: page === 'logs' && 'fill' },
      stale && h('div.banner', { id: 'stale' }, notice('warn', `Last updated ${duration(Date.now() - session.readAt)} ago. ${session.error}`)),
      !stale && page !== '' && !cluster.status.leader &&
        h('div.banner', {}, notice('bad', 'The cluster has no leader. The states shown are the last that it recorded.')),
      h('main.stack', { key: `${page}/${name}`, tabindex: -1, class: stale && 'stale' },
        name && section && h('a.back', { href: href(page) }, `← ${section.title}`),
        content ?? empty('No such page', 'Choose one from the navigation.'))),
    actionDialog(cluster),
    helpDialog(),
  ];
}

function draw() {
  const { page, name } = route();
  const { cluster, state } = session;
  if (document.body.dataset.state !== state) document.body.dataset.state = state;
  if (page !== 'logs' || !cluster) closeLogs();
  render(root, [cluster?.status.cluster_id ? dashboard(cluster, page, name) : h('main.unavailable', {}, logo(), unavailable()), toastView()]);
  dropUnused();
  if (drawnPath === `${page}/${name}`) return;
  drawnPath = `${page}/${name}`;
  closeDialog();
  clearCursor();
  scrollTo(0, 0);
  focusContent();
}

applyTheme();
onRedraw(draw);
addEventListener('keydown', handleKey);
addEventListener('hashchange', () => login().then(redraw));
document.addEventListener('visibilitychange', () => (document.hidden ? suspendLogs() : redraw()));
login().then(pollForever);
