// @ts-check
// Run by TestDashboardModules, which fails on any error in the console.
import { chartView, plot } from '../../../../cmd/orchctl/ui/static/chart.js';
import { clusterMap } from '../../../../cmd/orchctl/ui/static/cluster_map.js';
import { containerTable } from '../../../../cmd/orchctl/ui/static/container_table.js';
import { deploymentList } from '../../../../cmd/orchctl/ui/static/deployments.js';
import { h, render } from '../../../../cmd/orchctl/ui/static/dom.js';
import { percentile } from '../../../../cmd/orchctl/ui/static/format.js';
import {
  containerState, errorShare, problems, serviceState, summary,
} from '../../../../cmd/orchctl/ui/static/health.js';
import { CHARTS } from '../../../../cmd/orchctl/ui/static/history.js';
import { LogStream } from '../../../../cmd/orchctl/ui/static/log_stream.js';
import { foldEvents } from '../../../../cmd/orchctl/ui/static/pages/events.js';
import { period, periodControls } from '../../../../cmd/orchctl/ui/static/period.js';
import { requestTable } from '../../../../cmd/orchctl/ui/static/requests.js';
import { migrationProtection } from '../../../../cmd/orchctl/ui/static/project_volumes.js';
import { totalTraffic } from '../../../../cmd/orchctl/ui/static/projects.js';
import { rollbackStatus } from '../../../../cmd/orchctl/ui/static/rollback_progress.js';
import { loadChart } from '../../../../cmd/orchctl/ui/static/scaling.js';

/** @param {string} what @param {unknown} got @param {unknown} want */
function expect(what, got, want) {
  if (got !== want) console.error(`${what} = ${got}, want ${want}`);
}

function testUpdateKeepsFocusAndSelection() {
  const draw = (/** @type {string[]} */ names) =>
    render(document.body, [names.length > 2 && h('p'), h('div', {}, names.map((key) => h('a', { key, id: key, href: '#' }, key)))]);
  draw(['removed', 'kept']);
  const kept = /** @type {HTMLElement} */ (document.getElementById('kept'));
  kept.focus();
  getSelection()?.selectAllChildren(kept);
  draw(['<b>', '<b>', 'kept']);
  expect('text', document.body.textContent, '<b><b>kept');
  expect('focus', document.activeElement?.id, 'kept');
  expect('selection', String(getSelection()), 'kept');
}

function testChartLeavesGaps() {
  const points = [0, 2, null, null, 1].map((cpu) => (cpu === null ? { at: '' } : { at: '', usage: { cpu, memory_bytes: 0 } }));
  render(document.body, [plot(CHARTS.cores, points).svg]);
  expect('line', document.querySelector('.line')?.getAttribute('d'), 'M0.00 100.0L25.00 0.0M100.00 50.0');
  expect('dots', document.querySelector('.isolated')?.getAttribute('d'), 'M100.00 50.0h.01');
}

/** @param {string} selector */
const textsOf = (selector) => [...document.querySelectorAll(selector)].map((e) => e.textContent).join();

function testLoadAndContainersHaveTheirOwnAxes() {
  const service = /** @type {Service} */ ({ min: 1, max: 3, scaling: 'The reason.' });
  const points = [
    { at: '2026-03-01T12:00', in_flight: 0, replicas: { healthy: 1, desired: 1 } },
    { at: '2026-03-01T12:05', in_flight: 100, replicas: { healthy: 3, desired: 3 } },
  ];
  render(document.body, [chartView(loadChart(service, { workers: 40 }), points, [])]);
  expect('axes', textsOf('.gridline span'), '0,0,50,2,100,4');
  expect('load', document.querySelector('.info .line')?.getAttribute('d'), 'M0.00 100.0L100.00 0.0');
  expect('containers', document.querySelector('.good .line')?.getAttribute('d'), 'M0.00 75.0H100.00V25.0');
  expect('decision', textsOf('.chart footer'), 'The reason.');
}

function testLoadFollowsTheTarget() {
  for (const { max, scale, want } of [
    { max: 1, scale: { requests_per_container: 20 }, want: 'requests in flight' },
    { max: 3, scale: { requests_per_container: 20 }, want: 'requests' },
    { max: 3, scale: { cpu: 70 }, want: 'cores used' },
    { max: 3, scale: { cpu: 70, workers: 4 }, want: 'requests in flight' },
  ]) {
    expect('load', loadChart(/** @type {Service} */ ({ min: 1, max }), scale).series[0].label, want);
  }
}

function testSharesAreOfTheWholeService() {
  /** @type {any[]} */
  const containers = [['web', 6], ['web', 2], ['web', 0], ['api', 5], ['idle', 0]].map(([service, count], number) =>
    ({ service, number, recent_requests: count || undefined, request_rate: 1, node: 'n1', phase: 'running' }));
  render(document.body, containerTable(/** @type {Cluster} */ ({ stats: { containers } }), containers.slice(1)));
  expect('shares', textsOf('[data-label^=Share]'), '25%,0%,100%,–');
}

function testOnlyAnExactTurnIsMarked() {
  for (const { exact, want } of [{ exact: true, want: 'web/2|next in turn|–,next' }, { exact: false, want: '||' }]) {
    const containers = [0, 1].map((turn) =>
      ({ service: 'web', number: turn + 1, node: 'n1', phase: 'running', turn, exact_turn: exact }));
    /** @type {any} */
    const cluster = { status: { nodes: [{ id: 'n1', status: 'alive' }] }, containers };
    render(document.body, [clusterMap(cluster), containerTable(cluster, cluster.containers)]);
    expect(`marks with exact_turn ${exact}`, ['.chip.next span', '.key.next', 'td.turn'].map(textsOf).join('|'), want);
  }
}

function testHealthSummary() {
  const web = { name: 'web', healthy: 2, desired: 2 };
  const healthy = { leader: 'n1', nodes: [], services: [web], impaired: [], upgrade: {} };
  for (const { status, want } of [
    { want: 'good' },
    { status: { services: [{ ...web, failing: { advice: '' } }] }, want: 'warn' },
    { status: { services: [{ ...web, slow: { advice: '' } }] }, want: 'warn' },
    { status: { impaired: [{ what: 'slow disk' }] }, want: 'good' },
    { status: { impaired: [{ what: 'job' }] }, want: 'warn' },
    { status: { nodes: [{ id: 'n2', status: 'dead' }] }, want: 'warn' },
    { status: { votes: { all: 3, able: 3 } }, want: 'good' },
    { status: { votes: { all: 3, able: 2 } }, want: 'warn' },
    { status: { services: [{ ...web, healthy: 1 }] }, want: 'warn' },
    { status: { services: [{ ...web, healthy: 0 }] }, want: 'bad' },
    { status: { leader: '' }, want: 'bad' },
  ]) {
    const [, tone] = summary(/** @type {any} */ ({ status: { ...healthy, ...status }, containers: [] }));
    expect(`health with ${JSON.stringify(status)}`, tone, want);
  }
}

function testPlannedPause() {
  const rollback = { what: 'rollback', subject: 'shop' };
  const rollingBack = 'Project shop is paused for a rollback with data.,info,rolling back,info,0';
  for (const { web, impaired = [], want } of [
    { web: { planned: 'update' }, want: 'Service web is paused for an update.,info,updating,info,0' },
    { web: { planned: 'volume' }, want: 'Service web is paused while a volume is copied.,info,paused,info,0' },
    { web: { planned: 'update', failing: { advice: '' } }, want: 'Service web is failing.,warn,failing,warn,1' },
    { web: { state: 'unhealthy' }, want: 'Service web is down.,bad,unhealthy,bad,1' },
    {
      web: { state: 'unhealthy' }, impaired: [{ what: 'service', subject: 'web/health' }],
      want: 'Service web is running but unhealthy.,bad,unhealthy,bad,1',
    },
    { web: { planned: 'rollback', state: 'stopped' }, impaired: [{ ...rollback, expected: true }], want: rollingBack },
    { web: { planned: 'rollback', rollout: { outcome: 'failed' }, failing: {} }, want: rollingBack },
    {
      web: { state: 'stopped' }, impaired: [rollback],
      want: 'Project shop is still being rolled back.,bad,stopped,idle,1',
    },
    {
      web: { planned: 'start' }, impaired: [{ what: 'job' }],
      want: 'Service web is starting and 1 problem needs attention.,warn,starting,info,1',
    },
  ]) {
    /** @type {any} */
    const service = { name: 'web', healthy: 0, desired: 1, state: 'updating', ...web };
    /** @type {any} */
    const cluster = {
      status: { leader: 'n1', nodes: [], services: [service], impaired, upgrade: {} }, containers: [],
      services: { web: { project: 'shop', stopped: service.state === 'stopped' } },
    };
    const got = [summary(cluster), serviceState(cluster, service), problems(cluster).length];
    expect(`headline, badge and problems with ${JSON.stringify(web)}`, got.join(), want);
  }
  const starting = /** @type {any} */ ({ state: 'starting', phase: 'running', status: false });
  expect('container before its first check', containerState(starting).join(), 'starting,info');
  expect('errors while requests wait', errorShare({ request_rate: 0, error_rate: 0 }), 0);
  expect('errors that were not measured', errorShare(undefined), undefined);
}

async function testMapShowsWholeNames() {
  const href = '/cmd/orchctl/ui/static/css/graphics.css';
  await new Promise((onload) => {
    document.head.append(Object.assign(document.createElement('link'), { rel: 'stylesheet', href, onload }));
  });
  const containers = [{ service: 'customer-portal-staging-worker', number: 1, node: 'n1', phase: 'running' }];
  const status = { nodes: [{ id: 'n1', status: 'alive' }] };
  render(document.body, [clusterMap(/** @type {any} */ ({ status, containers }))]);
  const name = /** @type {HTMLElement} */ (document.querySelector('.chip span'));
  expect('hidden width of a name', name.scrollWidth - name.clientWidth, 0);
}

function testPreviewsAreNoProblem() {
  const services = [{ name: 'a', healthy: 0, desired: 1, state: 'crashing', cause: 'exit code 1' }, { name: 'b', healthy: 0, desired: 0, state: 'sleeping' }];
  /** @type {any} */
  const cluster = { status: { leader: 'n1', nodes: [], services, impaired: [], upgrade: {} }, containers: [], services: { a: { preview: true }, b: { preview: true } } };
  expect('health with previews', summary(cluster)[1], 'good');
  expect('problems of previews', problems(cluster).map((p) => `${p.title} ${p.tone}`).join(), 'a info');
  expect('state', serviceState(cluster, cluster.status.services[1]).join(), 'sleeping,idle');
}

function testServiceIsOneProblem() {
  const rollout = { revision: 2, runs: 1, outcome: 'failed', reason: 'timed out' };
  const services = [{ name: 'web', healthy: 0, desired: 1, rollout }, { name: 'db', healthy: 1, desired: 1, state: 'crashing', cause: 'exit code 1' }];
  services.push({ name: 'app', healthy: 1, desired: 1, state: 'updating', cause: 'waiting for db to be healthy' });
  const impaired = [{ what: 'service down', subject: 'web' }, { what: 'service', subject: 'web/ready', reason: 'not ready' }];
  const found = problems(/** @type {any} */ ({ status: { services, impaired, upgrade: {} }, containers: [] }));
  expect('problems', found.map((p) => [p.title, p.reason, p.more].join('|')).join('\n'),
    'web|not ready|revision 2 failed and was rolled back: timed out\ndb|1 of 1 container healthy · exit code 1|');
}

function testFailingAndSlow() {
  const slow = { reason: 'took long', advice: 'see b' };
  const failing = { reason: 'failed', advice: 'see a', since: 'noon' };
  const web = { name: 'web', healthy: 1, desired: 1, slow, failing };
  /** @type {any} */
  const cluster = { status: { services: [web], impaired: [], upgrade: {} }, containers: [], services: {} };
  expect('states', [web, { ...web, failing: null }].map((s) => serviceState(cluster, s)[0]).join(), 'failing,slow');
  expect('problem', problems(cluster).map((p) => [p.reason, p.cure, p.since, p.more]).join(),
    'failed,See a,noon,took long; see b');
}

function testPeriod() {
  const day = (/** @type {number} */ ago) => new Date(Date.now() - ago * 86400e3).toJSON().slice(0, 10);
  for (const [query, want] of [
    ['', 300e3], ['range=30d', 30 * 86400e3], [`range=custom&from=${day(3)}&to=${day(2)}`, 86400e3],
    [`range=custom&from=${day(2)}&to=${day(3)}`, 'From must be before To.'],
    [`range=custom&from=${day(40)}&to=${day(39)}`, 'Choose a period within the last 30 days.'],
    ['range=custom&from=soon', 'Choose a range, or a date and time for both From and To.'],
  ]) {
    history.replaceState(null, '', `#/nodes?${query}`);
    const chosen = period();
    expect(`period of ${query}`, chosen.error ?? chosen.ms, want);
  }
  render(document.body, [periodControls()]);
  const form = document.forms[0];
  [form.from.value, form.to.value] = [`${day(3)}T10:00`, `${day(3)}T12:00`];
  render(document.body, [periodControls()]);
  form.requestSubmit();
  render(document.body, [periodControls()]);
  expect('typed period', `${form.from.value} ${period().until}`, `${day(3)}T10:00 ${Date.parse(`${day(3)}T12:00`)}`);
}

function testLongChartHasDates() {
  render(document.body, [chartView(CHARTS.latency, [{ at: '2026-03-01T12:00' }, { at: '2026-03-05T12:00' }], [])]);
  expect('ticks', [...document.querySelectorAll('.tick')].map((e) => e.textContent).join(), 'Mar 2,Mar 3,Mar 4,Mar 5');
  expect('latencies', [4295, 4294.9673, 137438.9535].map(percentile).join(), '4.3 s,≥ 4.29 s,≥ 137 s');
}

function testRequestTable() {
  const group = { method: 'GET', path: '/<b>', status: 502, count: 1, median_ms: 1, worst_ms: 2, last: '2026-01-01' };
  const notices = [{ notice: 'incomplete', line: 'n2 did not respond' }];
  render(document.body, requestTable({ count: 21, groups: Array(21).fill(group), notices }));
  expect('rows', document.querySelectorAll('tbody tr').length, 20);
  expect('path', document.querySelector('td')?.textContent, 'GET /<b>');
  expect('notice', document.querySelector('.notice')?.textContent, notices[0].line);

  const reason = 'the request body is too large (max_body)';
  render(document.body, requestTable({ count: 1, groups: [{ ...group, status: 413, reason }], notices: [] }));
  expect('reason', document.querySelector('td .detail')?.textContent, reason);

  const named = { ...group, last_id: '4f2a', last_client: '198.51.100.7' };
  render(document.body, requestTable({ count: 1, groups: [named], notices: [] }));
  expect('last request', document.querySelector('td .detail')?.textContent, 'last from 198.51.100.7 with ID 4f2a');
}

function testCrashLoopIsFolded() {
  const crash = ['back-off', 'died'].map((kind) => ({ kind, service: 'web', number: 1 }));
  const deploy = { kind: 'service-changed', service: 'web', number: 0, by: 'ann' };
  const fold = (/** @type {boolean} */ ofService) =>
    foldEvents(/** @type {any} */ ([...crash, ...crash, { ...deploy }, { ...deploy }]), ofService).map((e) => `${e.kind} ${e.earlier}`).join();
  expect('events of the cluster', fold(false), 'back-off 3,service-changed 0,service-changed 0');
  expect('events of a service', fold(true), 'back-off 1,died 1,service-changed 0,service-changed 0');
}

function testOnlyAWholeRollbackIsASuccess() {
  /** @type {[string, object, object, Tone, RegExp][]} */
  const cases = [
    ['whole', {}, {}, 'good', /^good,.*deployment 1\.$/],
    ['not yet listed', {}, { number: 2 }, 'good', /^info/],
    ['replaced', {}, { number: 4 }, 'good', /^warn,Deployment 4/],
    ['restoring', {}, { progress: 'restoring data' }, 'good', /^info,Restoring data/],
    ['failed', {}, { outcome: 'failed', reason: 'exit code 3' }, 'good', /^bad,.*exit code 3/],
    ['crashing', {}, {}, 'bad', /^warn,.*Not all services/],
    ['partial', { gaps: 'database shop' }, {}, 'good', /^warn,.*except for database shop/],
    ['canceled', { cancels: true }, { outcome: 'failed', reason: 'canceled' }, 'good', /^good,.*unchanged/],
  ];
  for (const [name, rollback, deployment, services, want] of cases) {
    const latest = /** @type {Deployment} */ ({ number: 3, to: 1, outcome: 'good', ...deployment });
    const got = rollbackStatus({ deployment: 3, ...rollback }, latest, services).join();
    expect(`${name} rollback: ${got} matches ${want}`, want.test(got), true);
  }
}

function testOnlyAWholeCheckpointProtects() {
  const tone = (/** @type {Partial<NextCheckpoint>} */ checkpoint) =>
    migrationProtection({ whole: false, volumes: ['data'], limits: '', ...checkpoint })?.[0];
  expect('whole', tone({ whole: true }), 'good');
  expect('partial', tone({ lacks: ['volume rows'] }), 'warn');
  expect('failing', tone({ failure: 'the repository is full' }), 'warn');
  expect('turned off', tone({ whole: true, volumes: [], lacks: ['volume data'] }), 'warn');
  expect('no data', tone({ whole: true, volumes: null }), undefined);
  expect('slow', tone({ whole: true, slow_pauses: { data: '3s' } }), 'warn');
  expect('partly slow', tone({ whole: true, volumes: ['data', 'rows'], slow_pauses: { data: '3s' } }), 'warn');
}

function testRolledBackDeploymentNamesOnlyTheCheckpointThatItRestores() {
  render(document.body, deploymentList('shop', [{
    number: 2, at: '2026-01-01T00:00:00Z', by: '', command: 'apply', why: '', revisions: { web: 2 }, migrated: false,
    outcome: 'good', rolled_back_by: 3, dropped: ['old'],
    changes: ['web 1.0 -> 2.0'], checkpoint: { name: 'cp-10', status: 'stored' },
    way_back: { summary: 'code and data', code: true, data: true, undo: true, checkpoint: 'cp-20' },
  }]));
  expect('badges', textsOf('.badge'), 'rolled back by 3');
  expect('checkpoints', textsOf('li').match(/cp-\d+/g)?.join(), 'cp-20');
  expect('shows the change', textsOf('li').includes('web 1.0 -> 2.0, old (removed'), true);
}

function testRequestsCountWhereTheyEnterAProject() {
  const services = /** @type {Service[]} */ ([
    { name: 'routed' }, { name: 'published', inside: true, ports: [{}] }, { name: 'private', inside: true },
  ]);
  const figures = services.map(({ name }, i) => ({ name, traffic: { request_rate: 10 ** i, error_rate: 0 } }));
  const cluster = /** @type {Cluster} */ ({ stats: { services: figures } });
  expect('rates', services.map((_, i) => totalTraffic(cluster, services.slice(i))?.request_rate).join(), '1,10,100');
}

async function testLogsAreSortedAndBounded() {
  const stream = new LogStream('service=web');
  stream.follow();
  while (!stream.error) await new Promise((resolve) => setTimeout(resolve, 10)); // set when the response ends
  stream.close();
  expect('lines', stream.lines.length, 5000);
  expect('truncated', stream.truncated, true);
  expect('last line', stream.lines.at(-1)?.text, 'newest'.padStart(20000));
}

testUpdateKeepsFocusAndSelection();
testChartLeavesGaps();
testLoadAndContainersHaveTheirOwnAxes();
testLoadFollowsTheTarget();
testSharesAreOfTheWholeService();
testOnlyAnExactTurnIsMarked();
testHealthSummary();
testPlannedPause();
testPreviewsAreNoProblem();
testServiceIsOneProblem();
testFailingAndSlow();
testPeriod();
testLongChartHasDates();
testRequestTable();
testCrashLoopIsFolded();
await testMapShowsWholeNames();
testOnlyAWholeRollbackIsASuccess();
testOnlyAWholeCheckpointProtects();
testRolledBackDeploymentNamesOnlyTheCheckpointThatItRestores();
testRequestsCountWhereTheyEnterAProject();
await testLogsAreSortedAndBounded();
document.title = 'finished';
