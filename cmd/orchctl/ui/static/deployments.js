// @ts-check
// Shows the deployments of a project, like 'orchctl history'.
import { ago, badge, card, detail, empty, loaded, notice, prose, table } from './components.js';
import { h } from './dom.js';
import { NONE, capitalize } from './format.js';
import { load } from './resources.js';

/** The state level from which a cluster records deployments. */
const DEPLOYMENT_LEVEL = 19;
/** @type {Record<string, Tone>} */
export const OUTCOMES = { good: 'good', rolling: 'info', failed: 'bad', incomplete: 'warn' };

/** @param {Cluster} cluster */
export const recordsDeployments = (cluster) => cluster.status.upgrade.level >= DEPLOYMENT_LEVEL;

/** @param {Deployment} deployment */
function checkpointCell({ checkpoint, no_checkpoint: missing, checkpoint_lacks: lacks }) {
  if (!checkpoint) return missing ? h('span.toned.warn', {}, 'no checkpoint') : NONE;
  return [checkpoint.name, detail(checkpoint.status !== 'stored' && checkpoint.status),
    detail(lacks && `lacks ${lacks}`)];
}

/** @param {Deployment} deployment */
const changedServices = ({ revisions, dropped = [] }) =>
  [...Object.keys(revisions), ...dropped.map((name) => `${name} (removed or stopped)`)].join(', ') || NONE;

/** @param {Deployment[]} list newest first */
const deploymentTable = (list) => [
  list[0].progress && notice('info', `A rollback with data is unfinished: ${list[0].progress}`),
  list[0].data_advice && notice('warn', capitalize(list[0].data_advice)),
  table(list, (d) => d.number, [
    ['Deployment', (d) => [h('strong', {}, d.number), ` ${d.command}`, detail(d.to && `returned to ${d.to}`)]],
    ['Outcome', (d) => [badge(d.outcome, OUTCOMES[d.outcome] ?? 'idle'), detail(d.reason && prose(d.reason))], 'text'],
    ['When', (d) => [ago(d.at), detail(d.by && `by ${d.by}`)]],
    ['Commit or reason', (d) => [d.commit, d.subject, d.why].filter(Boolean).join(' · ') || NONE, 'text'],
    ['Services', changedServices, 'text'],
    ['Migration', (d) => (d.migrated ? 'ran' : NONE)],
    ['Checkpoint', checkpointCell],
    ['Way back', (d) => d.way_back?.summary ?? NONE, 'text'],
  ]),
];

/** @param {Cluster} cluster @param {string} [project] */
export function deploymentsCard(cluster, project) {
  if (!project || !recordsDeployments(cluster)) return null;
  /** @type {import('./resources.js').Resource<Deployment[]>} */
  const deployments = load(`projects/${encodeURIComponent(project)}/deployments`);
  return card(`Deployments of ${project}`, h('code', {}, `orchctl history -p ${project}`), loaded(deployments, (list) =>
    (list?.length ? deploymentTable(list) :
      empty('No deployments yet', 'The next change of the project is listed here.'))));
}
