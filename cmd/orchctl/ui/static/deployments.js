// @ts-check
// Shows the deployments of a project, like 'orchctl history', with a button for each way back.
import { actionButton, mayRun } from './actions.js';
import { ago, badge, card, detail, empty, loaded, notice, prose } from './components.js';
import { h } from './dom.js';
import { capitalize } from './format.js';
import { loadDeployments } from './projects.js';
import { param, setParams } from './router.js';

/** The state level from which a cluster records deployments. */
const DEPLOYMENT_LEVEL = 19;
/** How many deployments are shown at first. */
const RECENT = 5;
/** @type {Record<string, Tone>} */
export const OUTCOMES = { good: 'good', rolling: 'info', failed: 'bad', incomplete: 'warn' };

/** @param {Cluster} cluster */
export const recordsDeployments = (cluster) => cluster.status.upgrade.level >= DEPLOYMENT_LEVEL;

/** @param {Deployment} deployment */
export function deploymentTitle({ command, to, volumes, subject, why }) {
  if (volumes?.length) return `Rollback to ${to} with data`;
  if (to && command === 'rollback') return `Rollback to ${to}`;
  return subject || why || capitalize(command);
}

/** @param {Child[]} parts those that are empty are left out */
const dotted = (parts) => parts.filter(Boolean).map((part, i) => [i > 0 && ' · ', part]);

/**
 * Says what is wrong with the checkpoint from before a deployment. Its name is in the row whose button restores it.
 * @param {Deployment} deployment
 */
function checkpointNote({ checkpoint, no_checkpoint: missing, checkpoint_lacks: lacks }) {
  if (!checkpoint) return missing && h('span.toned.warn', {}, 'no checkpoint before it');
  if (lacks) return h('span.toned.warn', {}, `the checkpoint before it lacks ${lacks}`);
  return checkpoint.status !== 'stored' && `checkpoint before it: ${checkpoint.status}`;
}

/** @param {Deployment} deployment */
function changedServices({ changes = [], revisions, dropped = [] }) {
  const described = Object.keys(revisions).map((name) => changes.find((text) => text.startsWith(`${name} `)) ?? name);
  return [...described, ...dropped.map((name) => `${name} (removed or stopped)`)].join(', ');
}

/** @param {Deployment} deployment */
function outcomeBadges({ number, outcome, rolled_back_by: by }) {
  const result = badge(outcome, OUTCOMES[outcome] ?? 'idle');
  if (!by) return result;
  return [outcome !== 'good' && result, badge(by === number ? 'rolled back' : `rolled back by ${by}`, 'warn')];
}

/** @param {Deployment} d */
function description(d) {
  const title = deploymentTitle(d);
  const returnedAfterFailure = Boolean(d.to) && d.command !== 'rollback';
  return h('div', {},
    h('div.tools', {}, h('strong', {}, title), outcomeBadges(d),
      returnedAfterFailure && h('span.tag', {}, `returned to ${d.to}`),
      d.migrated && h('span.tag', {}, 'ran a migration')),
    detail(dotted([
      d.commit && h('span.mono', {}, d.commit),
      [`${d.command} `, ago(d.at), d.by && ` by ${d.by}`],
      d.why !== title && d.why,
      changedServices(d),
      checkpointNote(d),
    ])),
    detail(d.reason && prose(d.reason)));
}

/** @param {WayBack} way */
function dataLabel({ code, current, partial, volumes, undo }) {
  if (!volumes?.length) return 'End the rollback'; // an unfinished one, which has replaced no data
  const data = partial ? 'part of the data' : 'data';
  const isBesideCodeButton = code && !current;
  if (undo) return `${isBesideCodeButton || partial ? 'Undo' : 'Undo the rollback'} with ${data}`;
  return `${isBesideCodeButton ? 'With' : 'Roll back with'} ${data}`;
}

/** @param {WayBack} way */
function wayBackText(way) {
  const lacksRole = way.data && mayRun('project-rollback') && !mayRun('data-rollback');
  return [
    (!way.current || way.data) && h('span.muted', {}, 'Way back: '),
    h('span', { class: way.after_new_image && !way.undo && 'toned warn' }, way.summary),
    detail(way.checkpoint && `Data from checkpoint ${way.checkpoint}`),
    detail(lacksRole && 'A rollback with data needs the admin role.'),
  ];
}

/** @param {string} project @param {Deployment} d @param {Deployment[]} all newest first */
function wayBack(project, d, all) {
  const { number: deployment, way_back: way } = d;
  const offersCode = way.code && !way.current;
  const isLastEnv = d === all.find(({ command }) => command === 'env');
  const verb = way.undo ? 'Undo the rollback' : 'Roll back';
  const codeLabel = way.undo ? verb : 'Roll back to this';
  return [
    h('div.way-back', {}, wayBackText(way),
      detail(way.current && d !== all[0] && 'Its code runs now.'),
      detail(isLastEnv && prose("Only 'orchctl env rollback' undoes variables."))),
    h('div.tools', { role: 'group', 'aria-label': `Return to deployment ${deployment}` },
      offersCode && actionButton(codeLabel, { action: 'project-rollback', project, deployment }, verb),
      way.data &&
        actionButton(dataLabel(way), { action: 'data-rollback', project, deployment }, `${verb} with data`)),
  ];
}

/** @param {string} project @param {Deployment[]} list newest first */
export function deploymentList(project, list) {
  const showsAll = param('history') === 'all';
  const shown = showsAll ? list : list.slice(0, RECENT);
  const onclick = () => setParams({ history: showsAll ? '' : 'all' });
  return [
    list[0].progress && notice('info', `A rollback with data is unfinished: ${list[0].progress}`),
    list[0].data_advice && notice('warn', capitalize(list[0].data_advice)),
    h('ul.list', {}, shown.map((d) => h('li.deployment', { key: d.number, 'data-deployment': d.number },
      h('b.muted', {}, d.number), description(d), wayBack(project, d, list)))),
    list.length > RECENT && h('footer', {}, `${shown.length} of ${list.length}`,
      h('button', { onclick }, showsAll ? 'Show fewer' : 'Show all')),
  ];
}

/** @param {Cluster} cluster @param {string} [project] @param {string} [title] */
export function deploymentsCard(cluster, project, title = `Deployments of ${project}`) {
  if (!project || !recordsDeployments(cluster)) return null;
  return card(title, h('code', {}, `orchctl history -p ${project}`), loaded(loadDeployments(project), (list) =>
    (list?.length ? deploymentList(project, list) :
      empty('No deployments yet', 'The next change of the project is listed here.'))));
}
