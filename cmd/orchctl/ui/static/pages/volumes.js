// @ts-check
import { actionButton } from '../actions.js';
import { ago, badge, card, command, detail, empty, filterBox, link, loaded, noMatch, notice, pageHeader, prose, table } from '../components.js';
import { h, redraw } from '../dom.js';
import { NONE, bytes, dateTime, duration } from '../format.js';
import { load } from '../resources.js';
import { textFilter } from '../router.js';

/** @type {Record<string, Tone>} */
const TONES = { ready: 'good', moving: 'info', missing: 'bad', node_down: 'bad', choice_needed: 'warn', unconfirmed: 'warn' };

/** Measuring volumes and listing backups are expensive, so they are repeated only on request or after a backup. */
let refreshes = 0;
let lastBackupAge = 0;

/** @param {string} path */
const loadOnce = (path) => load(path, { every: Infinity, version: refreshes });

/** @param {string} label @param {{readAt: number, error?: string}} resource */
function refreshFooter(label, { readAt, error }) {
  const onclick = () => {
    refreshes++;
    redraw();
  };
  return h('footer', {}, h('span', {}, readAt > 0 && `${label} ${duration(Date.now() - readAt)} ago. `, error), h('button', { onclick }, 'Refresh'));
}

/** @param {BackupStage} [stage] */
export function stageCell(stage) {
  if (!stage) return NONE;
  const age = stage.age_seconds == null ? 'none yet' : `${duration(stage.age_seconds * 1000)} ago`;
  return [
    stage.overdue ? badge(`${age}, overdue`, 'warn') : age,
    stage.node && detail(`on ${stage.node}`),
    stage.failure && h('div.detail.toned.bad', {}, stage.failure),
  ];
}

/** @param {Volume} volume */
export const volumeBadge = ({ status }) => badge(status.replaceAll('_', ' '), TONES[status] ?? 'idle');

/** @param {Volume} volume */
export const backupButton = ({ name, protection }) =>
  protection?.copy && actionButton('Back up', { action: 'backup', volume: name });

/** @param {Volume} volume */
const volumeKey = ({ name, node }) => `${name} ${node}`;

/** @param {Volume[]} volumes @param {import('../resources.js').Resource<Volume[]>} measured */
function volumeTable(volumes, measured) {
  const sizes = new Map(measured.value?.map((v) => [volumeKey(v), v.size]));
  return [table(volumes, volumeKey, [
    ['Volume', (v) => [link('volumes', v.name), v.scope && detail(`scope ${v.scope}`)]],
    ['State', (v) => [volumeBadge(v), v.message !== v.status && detail(prose(v.message))]],
    ['Node', (v) => link('nodes', v.node)],
    ['Used by', (v) => (v.users?.length ? v.users.map((user) => h('div', {}, link('services', user))) : NONE)],
    ['Size', (v) => bytes(sizes.get(volumeKey(v)))],
    ['Standby copy', (v) => stageCell(v.protection?.copy)],
    ['Backup', (v) => stageCell(v.protection?.backup)],
    ['Verified', (v) => stageCell(v.protection?.verification)],
    ['', backupButton, 'end'],
  ]), refreshFooter('Sizes measured', measured)];
}

export function volumesPage() {
  const matches = textFilter();
  const measured = loadOnce('volumes?sizes=1');
  return [
    pageHeader('Volumes', 'Where the data are, and how old their copies are. Open a volume to see its backups.', filterBox('Filter volumes')),
    card('', '', loaded(load('volumes'), (/** @type {Volume[] | null} */ all) => {
      if (!all?.length) {
        return empty('No volumes yet', "Add one to a service's spec, and apply the file:", 'volumes: [{name: data, target: /data}]', 'orchctl apply -f FILE');
      }
      const shown = all.filter((v) => matches([v.name, v.node, v.message, v.users].join(' ')));
      return shown.length ? volumeTable(shown, measured) : noMatch();
    })),
  ];
}

/** @param {string} name @param {VolumeBackups} listing */
function backupTable(name, { standby, backups, repository, error }) {
  const rows = [
    ...(standby ? [{ ...standby, id: 'standby', place: `node ${standby.node}` }] : []),
    ...(backups ?? []).map((b) => ({ ...b, place: b.current ? repository : `${repository} (of another cluster or a removed volume)` })),
  ];
  return [
    error && notice('bad', error),
    !repository && notice('info', "The cluster has no backup repository. Set one with 'orchctl backup init REPOSITORY'."),
    rows.length === 0 && !error && empty('No backups yet', "Add this key to the volume in its service's spec, apply the file, and make the first backup:",
      'backup: {every: 1h, keep: 30d}', `orchctl volume backup ${name}`),
    rows.length > 0 && [
      table(rows, (b) => b.id, [
        ['ID', (b) => b.id.slice(0, 8), 'mono'],
        ['Data from', (b) => dateTime(b.time)],
        ['Age', (b) => ago(b.time)],
        ['Size', (b) => bytes(b.size)],
        ['Content', (b) => (b.dump ? 'dump' : 'files')],
        ['Stored in', (b) => b.place, 'text'],
      ]),
      h('div.body', {}, detail('To restore one:'), command(`orchctl volume restore ${name} --from ID`)),
    ],
  ];
}

/** @param {Cluster} _cluster @param {string} name */
export const volumePage = (_cluster, name) => [
  pageHeader(name, 'The volume, its standby copy and its backups.'),
  loaded(load('volumes'), (/** @type {Volume[] | null} */ all) => {
    const own = (all ?? []).filter((v) => v.name === name);
    if (own.length === 0) return card('', '', empty('No such volume', 'It may have been removed. List the volumes:', 'orchctl volume ls'));
    const stage = own[0].protection?.backup ?? own[0].protection?.copy;
    const age = stage?.age_seconds ?? Infinity;
    if (age < lastBackupAge) refreshes++;
    lastBackupAge = age;
    const listing = loadOnce(`volumes/${name}/backups`);
    return h('div.stack', {},
      card('', '', volumeTable(own, loadOnce('volumes?sizes=1'))),
      card('Backups', '', loaded(listing, (value) => backupTable(name, value)), refreshFooter('Listed', { readAt: listing.readAt })));
  }),
];
