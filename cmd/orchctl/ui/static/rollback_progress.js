// @ts-check
// Follows a project's rollback in the dialog that has started it.
import { badge, detail, loaded, notice, prose } from './components.js';
import { h } from './dom.js';
import { capitalize } from './format.js';
import { passing, serviceState } from './health.js';
import { loadDeployments, projectServices, worstState } from './projects.js';

/**
 * Says that a rollback has succeeded only while the project's services work: its outcome is only that of its rollouts.
 * @param {StartedRollback} rollback
 * @param {Deployment | undefined} latest
 * @param {Tone} services the tone of the project's worst service
 * @returns {[Tone, string]}
 */
export function rollbackStatus({ deployment: number, cancels, gaps }, latest, services) {
  if (!latest || latest.number < number) return ['info', 'The rollback is starting.'];
  if (latest.number > number) return ['warn', `Deployment ${latest.number} has replaced the rollback.`];
  if (latest.progress) return ['info', `${capitalize(latest.progress)}.`];
  if (latest.outcome === 'rolling') return ['info', 'The containers are being replaced.'];
  if (cancels) return withHealth('good', 'The rollback has ended, and the data are unchanged.', services);
  if (latest.outcome !== 'good') return ['bad', `The rollback did not succeed: ${latest.reason ?? latest.outcome}`];
  if (latest.reason) return ['warn', `The rollback has ended: ${latest.reason}`];
  const result = `The project is back at deployment ${latest.to}`;
  if (gaps) return withHealth('warn', `${result}, except for ${gaps}.`, services);
  return withHealth('good', `${result}.`, services);
}

/** @param {Tone} tone @param {string} result @param {Tone} services @returns {[Tone, string]} */
function withHealth(tone, result, services) {
  if (services === 'good') return [tone, result];
  return ['warn', `${result} ${services === 'idle' ? 'No service is running.' : 'Not all services are healthy.'}`];
}

/** @param {Cluster} cluster @param {string} project @param {StartedRollback} rollback */
export function rollbackProgress(cluster, project, rollback) {
  const services = projectServices(cluster, project);
  const [, tone] = worstState(cluster, services);
  return loaded(loadDeployments(project), (list) => {
    const latest = list?.[0];
    const ended = latest?.number === rollback.deployment && !latest.progress ? latest : undefined;
    return h('div.stack', {},
      h('div', { role: 'status' }, notice(...rollbackStatus(rollback, latest, tone))),
      h('ul.progress', {}, services.map((s) => h('li', { key: s.name },
        h('div.spread', {}, h('strong', {}, s.name),
          h('span.tools', {}, `${passing(s)} of ${s.desired} healthy`, badge(...serviceState(cluster, s)))),
        detail(s.cause && prose(s.cause))))),
      ended?.open && h('p', {}, h('code', {}, ended.open), ' gives you a copy of the data that were set aside.'),
      ended?.undo && h('p', {}, h('code', {}, ended.undo), ' undoes this rollback.'),
      detail(latest?.outcome === 'rolling' &&
        'It goes on if you close this. To end or undo it, use the row of the deployment before it.'));
  });
}
