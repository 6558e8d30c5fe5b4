// @ts-check
// Shows why a service has its number of containers.
import { card, detail, prose } from './components.js';
import { h } from './dom.js';
import { capitalize, number, plural } from './format.js';
import { CHARTS } from './history.js';

const MAX_STEPS = 6;

/** @type {import('./chart.js').Chart} */
const IN_FLIGHT = {
  title: 'Load', format: number, floor: 1,
  series: [{ label: 'requests in flight', style: 'info', value: (p) => p.in_flight }],
};

/**
 * Returns the chart of what a service scales on.
 * @param {Service} service
 * @param {ServiceSettings['scale']} scale
 */
function targetChart({ min, max }, scale) {
  if (min === max || scale.workers || scale.in_flight) return IN_FLIGHT;
  if (scale.cpu) return CHARTS.cores;
  return { ...CHARTS.requests, series: [{ ...CHARTS.requests.series[0], label: 'requests' }] };
}

/**
 * @param {Service} service
 * @param {ServiceSettings['scale']} scale
 * @returns {import('./chart.js').Chart}
 */
export const loadChart = (service, scale = {}) => ({
  ...targetChart(service, scale),
  title: 'Load and containers',
  right: CHARTS.containers,
  note: service.scaling && prose(capitalize(service.scaling)),
});

/**
 * Draws the requests in the window against the thresholds. The autoscaler asks for
 * floor(requests / target) + 1 containers, so step n ends at n times the target.
 * @param {Service} service
 * @param {number} target
 */
function thresholds({ min, max, requests_in_window: requests }, target) {
  const wanted = Math.min(max, Math.max(min, Math.floor(requests / target) + 1));
  const first = Math.max(min, Math.min(wanted - MAX_STEPS / 2, max - MAX_STEPS + 1));
  const steps = Array.from({ length: Math.min(MAX_STEPS, max - first + 1) }, (_, i) => {
    const count = first + i;
    const from = count === min ? 0 : (count - 1) * target;
    const filled = Math.min(1, Math.max(0, (requests - from) / (count * target - from)));
    return h('div.step', { class: count === wanted && 'current' },
      h('b', {}, count), h('div.bar.info', {}, h('div', { style: { width: `${filled * 100}%` } })), h('span', {}, number(from)));
  });
  return [
    h('div.steps', {}, h('div.step-labels', {}, h('span', {}, 'containers'), h('span', {}, 'requests')), steps),
    h('p', {}, `That calls for ${plural(wanted, 'container')}`,
      wanted < max ? `; ${plural(wanted * target, 'request')} would call for ${wanted + 1}.` : ', the maximum.'),
  ];
}

/** @param {Service} service @param {ServiceSettings} [settings] */
export const scalesOnRequests = ({ min, max }, settings) =>
  min < max && Boolean(settings?.scale.requests_per_container);

/** @param {Service} service @param {ServiceSettings} [settings] */
export function scalingCard(service, settings) {
  const { window = '', requests_per_container: target = 0, cpu, workers, in_flight: inFlight } = settings?.scale ?? {};
  const fixed = service.min === service.max;
  const mode = fixed ? `fixed at ${service.min}` : `automatic, ${service.min} to ${service.max}`;
  return card('Scaling', h('span.tag', {}, settings?.manual ? `set to ${settings.manual} by hand` : mode), h('div.body', {},
    target > 0 && h('p.muted', {}, h('strong.large', {}, service.requests_in_window.toLocaleString('en')),
      ` counted requests in the last ${window.replace(/m0s$/, 'm') || 'window'}`),
    target > 0 && !fixed && thresholds(service, target),
    Boolean(cpu) && h('p', {}, `Target: ${cpu}% of each container's CPU limit.`),
    workers ? h('p', {}, `Each container serves ${plural(workers, 'request')} at once.`) : null,
    Boolean(inFlight) && h('p', {}, `Target: ${inFlight} concurrent requests per container.`),
    Boolean(settings?.manual) && h('p', {}, prose(`Autoscaling is off until you run 'orchctl scale ${service.name} auto'.`)),
    service.scale_reason && detail(['Last decision: ', prose(service.scale_reason)])));
}
