// @ts-check
// Decides which state each part of the cluster is shown in, and what counts as a problem.
import { displayName } from './display_names.js';
import { capitalize, plural } from './format.js';

/** @typedef {[label: string, tone: Tone]} State */
/** @typedef {{title: string, reason: string, cure: string, tone: Tone, since?: string, service?: string, more?: string[]}} Problem */

/** These impairments are over or do not affect service; `orchctl status --check` ignores them too. */
const HARMLESS = ['restarted', 'slow disk'];
/** `serviceProblem` lists this impairment, with a link to the service. */
const SERVICE_DOWN = 'service down';
/** The subject of this impairment is a project that is being rolled back with its data. */
const ROLLBACK = 'rollback';
/** The states of a service that lacks containers as planned. The nodes decide when that is overdue. */
const PLANNED_STATES = new Map([
  [ROLLBACK, 'rolling back'], ['update', 'updating'], ['volume', 'paused'], ['start', 'starting'], ['run', 'running'],
]);
/** The subject of these impairments is a service, and `serviceProblem` includes them. */
const OF_SERVICE = ['service', 'dependency'];
/** The states in which the nodes report a cause. */
const FAULTY_STATES = ['crashing', 'unplaced', 'unhealthy', 'failed'];
/** Each scale-up lacks a container for a moment. Listing that as a problem at once would make the page jump. */
const SHORTAGE_GRACE_MS = 3000;

/**
 * When each service last had all its containers.
 * @type {Map<string, number>}
 */
let completeAt = new Map();

/** @param {Cluster} cluster */
export function trackShortages({ status }) {
  completeAt = new Map(status.services.map((s) => [s.name, s.healthy >= s.desired ? Date.now() : completeAt.get(s.name) ?? 0]));
}

/** @param {Service} service */
const lacksContainers = ({ healthy, desired, planned, state }) => healthy < desired && !planned && state !== 'stopped';

/** The count "healthy" includes containers that serve without having passed their check. @param {Service} service */
export const passing = ({ healthy, unpassed_check: unpassed }) => healthy - (unpassed?.containers ?? 0);

/** @param {Service} service */
const isDown = (service) => service.healthy === 0 && lacksContainers(service);

/**
 * Requests fail during a rollback with data, as planned. In any other pause they should only wait.
 * @param {Service} service
 * @returns {Pick<Service, 'failing' | 'slow'>}
 */
const alerts = (service) => (service.planned === ROLLBACK ? {} : service);

/** @param {Cluster} cluster @param {Service} service @returns {State} */
export function serviceState(cluster, service) {
  const settings = cluster.services[service.name];
  if (settings?.removing) return ['removing', 'idle'];
  if (service.state === 'sleeping') return ['sleeping', 'idle'];
  if (service.planned && !alerts(service).failing) return [PLANNED_STATES.get(service.planned) ?? 'paused', 'info'];
  if (settings?.stopped) return ['stopped', 'idle'];
  if (service.completed) return ['completed', 'idle'];
  if (FAULTY_STATES.includes(service.state)) return [service.state, service.healthy ? 'warn' : 'bad'];
  if (service.desired === 0 && cluster.containers.some((c) => c.service === service.name && c.phase === 'failed')) return ['failed', 'bad'];
  if (isDown(service)) return ['down', 'bad'];
  if (service.failing || service.slow) return [service.failing ? 'failing' : 'slow', 'warn'];
  if (service.rollout?.outcome === 'rolling') return ['updating', 'info'];
  if (service.healthy < service.desired) return ['degraded', 'warn'];
  if (service.rollout) return ['update failed', 'warn'];
  if (service.unpassed_check) return ['starting', 'info'];
  return service.healthy > 0 ? ['healthy', 'good'] : ['not running', 'idle'];
}

/** @param {Container} container @returns {State} */
export function containerState({ state, phase, status, degraded, ready, code }) {
  if (state && FAULTY_STATES.includes(state)) return [state, 'bad'];
  if (state === 'unknown') return [state, 'warn'];
  if (degraded) return ['degraded', 'warn'];
  // The phase of both is "running" for a time, without a passed health check.
  if (state === 'starting' || state === 'running') return [state, 'info'];
  if (state === 'stopping' || state === 'stopped') return [state, 'idle'];
  // The API has one phase for a crash and for a planned stop, so only the code can choose the colour.
  if (phase === 'failed' || (phase === 'stopped' && code !== 'requested')) return [phase, 'bad'];
  if (phase === 'pending' || phase === 'starting') return [phase, 'info'];
  if (phase !== 'running') return [phase, 'idle'];
  if (!status) return ['unhealthy', 'bad'];
  return ready === false ? ['not ready', 'warn'] : ['healthy', 'good'];
}

/**
 * Only an exact turn says which container gets the next request. With leases, each node has its own next one.
 * @param {Container} container
 */
export const isNext = ({ turn, exact_turn: exact }) => Boolean(exact && turn);

/** @param {NodeInfo} node @returns {State} */
export function nodeState({ status, drained, applied_index: appliedIndex }) {
  // Without a leader, nobody records that a node has died.
  if (status === 'alive' && appliedIndex === 0) return ['unreachable', 'warn'];
  if (status === 'draining' && drained) return ['drained', 'idle'];
  /** @type {Record<string, Tone>} */
  const tones = { alive: 'good', suspect: 'warn', dead: 'bad', draining: 'info' };
  return [status, tones[status] ?? 'idle'];
}

/**
 * Lists the problems, and with the tone "info", what only deserves attention.
 * @param {Cluster} cluster
 */
export function problems(cluster) {
  const { impaired, services, notes = [], upgrade } = cluster.status;
  /** @type {Problem[]} */
  const found = impaired
    .filter((i) => !i.expected && i.what !== SERVICE_DOWN && !services.some((s) => concerns(i, s.name)))
    .map(impairmentProblem);
  found.push(...services.flatMap((service) => serviceProblem(cluster, service) ?? []));
  for (const reason of notes) found.push({ title: '', reason, cure: '', tone: 'info' });
  if (upgrade.to > upgrade.level) {
    const cure = upgrade.waits?.join('; ') || "Run 'orchctl upgrade' for the next step.";
    found.push({ title: 'Upgrade', reason: 'the upgrade is not finished', cure, tone: 'info' });
  }
  const order = ['bad', 'warn', 'info'];
  return found.sort((a, b) => order.indexOf(a.tone) - order.indexOf(b.tone));
}

/** @param {Status['impaired'][number]} impairment @returns {Problem} */
function impairmentProblem({ what, reason, meaning, since, expected }) {
  const tone = expected || HARMLESS.includes(what) ? 'info' : 'warn';
  return { title: capitalize(displayName(what)), reason, cure: meaning, since, tone };
}

/**
 * Lists the progress of the rollbacks with data that are on time. The others are among the problems.
 * @param {Cluster} cluster
 */
export const plannedRollbacks = ({ status }) => status.impaired.filter((i) => i.expected).map(impairmentProblem);

/**
 * Lists a project's unfinished rollback with data, and what is wrong with its services.
 * @param {Cluster} cluster @param {string} project @param {Service[]} services
 */
export const projectProblems = (cluster, project, services) => [
  ...cluster.status.impaired.filter((i) => i.what === ROLLBACK && i.subject === project).map(impairmentProblem),
  ...services.flatMap((service) => serviceProblem(cluster, service) ?? []),
];

/** @param {Status['impaired'][number]} impairment @param {string} service */
const concerns = ({ what, subject = '' }, service) => OF_SERVICE.includes(what) && subject.split('/')[0] === service;

/** Such a service has no healthy container, but is not down. @param {Cluster} cluster @param {Service} service */
const failsTogether = ({ status }, { name }) =>
  status.impaired.some((i) => i.what === 'service' && i.subject === `${name}/health`);

/** A preview never makes the cluster impaired. @param {Cluster} cluster @param {Service} service */
const isPreview = (cluster, { name }) => Boolean(cluster.services?.[name]?.preview);

/**
 * Returns all that is wrong with a service as one problem.
 * @param {Cluster} cluster @param {Service} service
 * @returns {Problem | undefined}
 */
export function serviceProblem(cluster, service) {
  const [first, ...others] = service.state === 'sleeping' ? [] : serviceFaults(cluster, service);
  return first && { ...first, tone: isPreview(cluster, service) ? 'info' : first.tone, title: service.name, service: service.name, more: others.map((fault) => fault.reason) };
}

/** @param {Cluster} cluster @param {Service} service */
function serviceFaults(cluster, service) {
  const { name, healthy, desired, rollout, state, planned } = service;
  const { failing, slow } = alerts(service);
  let { cause } = service;
  /** @type {Omit<Problem, 'title'>[]} */
  const found = cluster.status.impaired.filter((i) => concerns(i, name))
    .map(({ reason, meaning, since }) => ({ reason, cure: meaning, since, tone: healthy ? 'warn' : 'bad' }));
  const isPastGrace = Date.now() - (completeAt.get(name) ?? 0) > SHORTAGE_GRACE_MS;
  const short = isDown(service) || (lacksContainers(service) && isPastGrace);
  if (found.length === 0 && (short || (cause && state !== 'updating'))) {
    const container = cluster.containers.find((c) => c.service === name && c.reason && containerState(c)[1] !== 'good');
    cause ||= container?.reason ?? '';
    found.push({
      tone: healthy ? 'warn' : 'bad',
      reason: `${healthy} of ${plural(desired, 'container')} healthy${cause && ` · ${cause}`}`,
      cure: container?.degraded
        ? `Start orchd on ${container.node} again.`
        : `If this lasts, 'orchctl describe ${name}' shows its last changes and output.`,
    });
  }
  for (const { reason, advice, since } of [failing ?? [], slow ?? []].flat()) {
    // Only the first fault is shown with its cure.
    const text = found.length ? `${reason}; ${advice}` : reason;
    found.push({ tone: 'warn', reason: text, cure: capitalize(advice), since });
  }
  if (rollout?.outcome === 'failed' && planned !== ROLLBACK) {
    const rolledBack = rollout.runs !== rollout.revision;
    const known = found.some((fault) => fault.reason.includes(rollout.reason));
    found.push({
      tone: 'warn',
      reason: `revision ${rollout.revision} failed${rolledBack ? ' and was rolled back' : ''}${known ? '' : `: ${rollout.reason}`}`,
      cure: "Fix the cause, then run 'orchctl apply -f FILE' again.",
    });
  }
  return found;
}

/**
 * Sums up the cluster in one sentence.
 * @param {Cluster} cluster
 * @returns {State}
 */
export function summary(cluster) {
  const { leader, nodes, services, impaired } = cluster.status;
  if (!leader) return ['The cluster has no leader: requests are served, but nothing can change.', 'bad'];
  const counted = services.filter((s) => !isPreview(cluster, s));
  const unhealthy = counted.filter((s) => failsTogether(cluster, s)).map((s) => s.name);
  const down = counted.filter((s) => isDown(s) && !failsTogether(cluster, s)).map((s) => s.name);
  const degraded = counted.filter((s) => s.healthy > 0 && lacksContainers(s)).map((s) => s.name);
  const overdue = impaired.filter((i) => i.what === ROLLBACK && !i.expected).map((i) => i.subject ?? '');
  const dead = nodes.filter((n) => n.status === 'dead').map((n) => n.id);
  const inState = (/** @type {'failing' | 'slow'} */ state) =>
    clause(counted.filter((s) => alerts(s)[state] && !down.includes(s.name)).map((s) => s.name), 'service', state);
  const clauses = [
    clause(dead, 'node', 'down') || voterClause(cluster.status),
    clause(down, 'service', 'down'), clause(degraded, 'service', 'short of containers'),
    clause(unhealthy, 'service', 'running but unhealthy'),
    clause(overdue, 'project', 'still being rolled back'), inState('failing'), inState('slow'),
  ].filter(Boolean);
  if (clauses.length) return [sentence(clauses), down.length || unhealthy.length || overdue.length ? 'bad' : 'warn'];
  const planned = plannedClauses(cluster, counted);
  const count = problems(cluster).filter((p) => p.tone !== 'info').length;
  const attention = `${plural(count, 'problem')} ${count === 1 ? 'needs' : 'need'} attention`;
  if (count) return [sentence([...planned, attention]), 'warn'];
  if (planned.length) return [sentence(planned), 'info'];
  if (cluster.projects) return [`No problems in ${new Intl.ListFormat('en').format(cluster.projects)}, with ${plural(services.length, 'service')}.`, 'good'];
  if (services.length === 0) return ['The cluster is healthy, and ready for its first service.', 'good'];
  const members = nodes.filter((n) => n.status !== 'left');
  return [`The cluster is healthy, with ${plural(services.length, 'service')} on ${plural(members.length, 'node')}.`, 'good'];
}

/**
 * Describes the planned pauses. A service that still has a healthy container is not paused.
 * @param {Cluster} cluster @param {Service[]} services
 */
function plannedClauses(cluster, services) {
  const pausedFor = (/** @type {string} */ change) =>
    services.filter((s) => s.planned === change && s.healthy === 0).map((s) => s.name);
  const projects = new Set([
    ...cluster.status.impaired.filter((i) => i.what === ROLLBACK).map((i) => i.subject ?? ''),
    ...pausedFor(ROLLBACK).flatMap((name) => cluster.services[name]?.project ?? []),
  ]);
  return [
    clause([...projects], 'project', 'paused for a rollback with data'),
    clause(pausedFor('update'), 'service', 'paused for an update'),
    clause(pausedFor('volume'), 'service', 'paused while a volume is copied'),
    clause(pausedFor('start'), 'service', 'starting'),
  ].filter(Boolean);
}

/**
 * A voter is unavailable for some seconds before its node is declared dead.
 * @param {Partial<Status>} status
 */
function voterClause({ votes }) {
  if (!votes || votes.able === votes.all) return '';
  const unavailable = votes.all - votes.able;
  return `${unavailable} of ${plural(votes.all, 'voter')} ${unavailable === 1 ? 'is' : 'are'} unavailable`;
}

/** @param {string[]} clauses */
const sentence = (clauses) => `${capitalize(new Intl.ListFormat('en').format(clauses))}.`;

/** @param {string[]} names @param {string} noun @param {string} state */
function clause(names, noun, state) {
  if (names.length === 0) return '';
  return names.length === 1 ? `${noun} ${names[0]} is ${state}` : `${plural(names.length, noun)} are ${state}`;
}

/** @param {Status} status */
export function describeQuorum({ votes }) {
  const available = `${votes.able} of ${plural(votes.all, 'voter')} available`;
  if (votes.able * 2 <= votes.all) return `${available}: there is no quorum.`;
  if (votes.may_lose > 0) return `${available}; the cluster can lose ${votes.may_lose} and keep quorum.`;
  return votes.all < 3 ? `${available}; fault tolerance needs three nodes.` : `${available}; losing one more blocks all changes.`;
}

/**
 * Returns the share of requests that failed. While requests wait for a pause to end, none completes and none fails.
 * @param {Traffic} [traffic]
 */
export const errorShare = (traffic) =>
  traffic && (traffic.request_rate ? traffic.error_rate / traffic.request_rate : 0);
