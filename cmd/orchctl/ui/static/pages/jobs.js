// @ts-check
import { actionButton } from '../actions.js';
import { ago, badge, card, detail, due, empty, filterBox, link, loaded, noMatch, pageHeader, table } from '../components.js';
import { h } from '../dom.js';
import { NONE, dateTime, duration, latency, plainText } from '../format.js';
import { load } from '../resources.js';
import { href, param, textFilter } from '../router.js';

const OUTPUT_LINES = 500;
/** @type {Record<string, Tone>} */
const TONES = { succeeded: 'good', pending: 'info', running: 'info', failed: 'bad', 'timed-out': 'bad', lost: 'warn' };

/**
 * A scheduled run causes no event, so jobs are polled.
 * @returns {import('../resources.js').Resource<Job[]>}
 */
const loadJobs = () => load('jobs', { every: 500 });

/** @param {Job} job */
const jobName = (job) => `${job.service}/${job.name}`;

/** @param {JobRun} run */
const tone = (run) => TONES[run.status] ?? 'idle';

/** @param {Job} job @param {JobRun} run */
const runHref = (job, run) => href('jobs', jobName(job), { run: String(run.id) });

/** @param {Job} job */
const runButton = (job) => !job.stopped && actionButton('Run now', { action: 'run-job', service: job.service, job: job.name });

/** @param {number} [ms] */
const runDuration = (ms) => (ms && ms >= 10_000 ? duration(ms) : latency(ms));

/** @param {Job} job */
function nextRun({ stopped, suspended, request, next }) {
  if (stopped) return 'service stopped';
  if (request) return 'requested';
  if (suspended) return 'suspended';
  return next ? due(next) : NONE;
}

/** @param {Job[]} jobs */
const jobTable = (jobs) =>
  table(jobs.map((job) => ({ ...job, last: job.runs?.at(-1) })), jobName, [
    ['Job', (j) => link('jobs', jobName(j))],
    ['Last result', ({ last }) => (last ? [badge(last.status, tone(last)), detail(last.reason)] : badge('never run', 'idle'))],
    ['Schedule', (j) => [h('span.mono', {}, j.schedule), detail(j.timezone)], 'double'],
    ['Next run', nextRun, 'double'],
    ['Last run', ({ last }) => (last ? ago(last.started) : NONE), 'double'],
    ['Duration', ({ last }) => runDuration(last?.duration_ms)],
    ['History', (j) => h('div.runs', {}, j.runs?.map((run) =>
      h('a.square', { key: run.id, class: tone(run), href: runHref(j, run), tabindex: -1, title: `${run.status}, ${dateTime(run.started)}` }))), 'optional'],
    ['', runButton, 'end'],
  ]);

export const jobsPage = () => [
  pageHeader('Jobs', 'Commands that run on a schedule. Open a job to see its output.', filterBox('Filter jobs')),
  card('', '', loaded(loadJobs(), (all) => {
    if (!all?.length) {
      return empty('No jobs yet', "Add one to a service's spec, and apply the file:",
        'jobs: {report: {schedule: "@daily", command: [/app, report]}}', 'orchctl apply -f FILE');
    }
    const matches = textFilter();
    const shown = all.filter((job) => matches([jobName(job), job.runs?.at(-1)?.status].join(' ')));
    return shown.length ? jobTable(shown) : noMatch();
  })),
];

/** @param {Job} job @param {JobRun} run */
function outputCard(job, run) {
  const path = `services/${job.service}/jobs/${job.name}/runs/${run.id}/logs?tail=${OUTPUT_LINES}`;
  return card(`Output of the run of ${dateTime(run.started)}`, h('code', {}, `orchctl job logs ${jobName(job)}`),
    run.status === 'pending'
      ? h('p.body.muted', {}, 'The run has not started yet.')
      : loaded(load(path, { every: run.status === 'running' ? 700 : 30_000, version: run.status }), (text) =>
        h('div.body', {}, h('pre.output', { tabindex: 0 }, plainText(text) || '(no output)'))));
}

/** @param {Cluster} _cluster @param {string} name */
export const jobPage = (_cluster, name) =>
  loaded(loadJobs(), (all) => {
    const job = all?.find((j) => jobName(j) === name);
    if (!job) return card('', '', empty('No such job', 'It may have been removed. List the jobs:', 'orchctl job ls'));
    const runs = [...(job.runs ?? [])].reverse();
    const chosen = runs.find((run) => String(run.id) === param('run')) ?? runs[0];
    return h('div.stack', {},
      pageHeader(name, [h('code', {}, job.schedule), ` ${job.timezone} · next run: `, nextRun(job)], runButton(job)),
      card('Runs', '', runs.length === 0 ? empty('No runs yet', 'Wait for the schedule, or run it now:', `orchctl job run ${name}`) : table(runs, (r) => r.id, [
        ['Run', (r) => h('a.name', { href: runHref(job, r), 'aria-current': r === chosen && 'true' }, dateTime(r.started))],
        ['Result', (r) => badge(r.status, tone(r))],
        ['Started', (r) => ago(r.started)],
        ['Duration', (r) => runDuration(r.duration_ms)],
        ['Node', (r) => link('nodes', r.node)],
        ['Trigger', (r) => (r.request ? 'user' : 'schedule')],
        ['Reason', (r) => r.reason, 'text muted'],
      ])),
      chosen && outputCard(job, chosen));
  });
