// @ts-check
// The volumes of a project, and whether a migration of their data could be undone.
import { card, detail, link, loaded, notice, prose } from './components.js';
import { h } from './dom.js';
import { backupButton, stageCell, volumeBadge } from './pages/volumes.js';
import { projectPath } from './projects.js';
import { load } from './resources.js';

/** @param {NextCheckpoint} checkpoint @returns {[Tone, string] | undefined} nothing if there are no data */
export function migrationProtection({ whole, volumes, failure, lacks = [], limits, slow_pauses: slow = {} }) {
  const next = 'next new image or migration';
  const gaps = lacks.length > 0 ? ` A rollback could not restore ${lacks.join(', ')}.` : '';
  if (!volumes?.length) return gaps ? ['warn', `The ${next} is not protected.${gaps}`] : undefined;
  if (failure) return ['warn', `The checkpoint for the ${next} may fail: ${failure}.${gaps}`];

  const isSlow = (/** @type {string} */ name) => Object.hasOwn(slow, name);
  if (volumes.every(isSlow)) return ['warn', `The next new image is not protected.${gaps}`];
  if (!whole || volumes.some(isSlow)) return ['warn', `The ${next} is only partly protected.${gaps} ${limits}`];
  return ['good', `The ${next} is protected by a checkpoint.${gaps} ${limits}`];
}

/** @param {Volume} volume */
function volumeRow(volume) {
  const { name, node, status, message, protection = {} } = volume;
  const { copy, backup, verification } = protection;
  return h('li.row', { key: `${name} ${node}` },
    h('div', {},
      h('div.tools', {}, link('volumes', name), volumeBadge(volume), detail(node && `on ${node}`)),
      detail(message !== status && prose(message)),
      detail(backup ? ['Newest backup: ', stageCell(backup)] : 'No backups'),
      detail(copy && (!backup || copy.failure) && ['Standby copy: ', stageCell(copy)]),
      verification?.failure && h('div.detail.toned.bad', {}, `Verification: ${verification.failure}`)),
    backupButton(volume));
}

/** @param {Project} project */
export function volumesCard({ name, volumes, services }) {
  const isOwn = (/** @type {Volume} */ volume) =>
    volumes.some((v) => v.name === volume.name.split('.')[0]) || services.some((s) => volume.users?.includes(s.name));
  return card('Volumes', '',
    loaded(load(projectPath(name, 'next-checkpoint')), (/** @type {NextCheckpoint | null} */ checkpoint) => {
      const protection = checkpoint && migrationProtection(checkpoint);
      return protection && notice(...protection);
    }),
    loaded(load('volumes'), (/** @type {Volume[] | null} */ all) => {
      const own = (all ?? []).filter(isOwn);
      return own.length ? h('ul.list', {}, own.map(volumeRow)) : h('p.body.muted', {}, 'The project has no volumes.');
    }));
}
