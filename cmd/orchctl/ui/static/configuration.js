// @ts-check
// Shows a service's spec. The server has removed its secrets.
import { card, loaded, prose } from './components.js';
import { h } from './dom.js';
import { load } from './resources.js';
import { session } from './session.js';

/** A spec rarely changes without a new revision. */
const REFRESH_MS = 15_000;
const OMITTED = 'Defaults, internal keys, the values of variables and the contents of files are left out.';

/** @param {Setting[]} settings */
const settingList = (settings) =>
  h('dl.settings', {}, settings.map(({ key, lines }) => [h('dt', {}, key), h('dd', {}, lines.map((line) => h('span', {}, line)))]));

/**
 * Lists what every role may know of a spec.
 * @param {Service} service @param {ServiceSettings} [settings]
 */
function publicSettings({ hosts = [], ports = [], min, max }, settings) {
  const lines = {
    image: [settings?.image], project: [settings?.project], hosts: [hosts.join(' ')],
    ports: ports.map((p) => `public: ${p.public}, container: ${p.container}`),
    scale: Object.entries({ min, max, ...settings?.scale }).map(([key, value]) => `${key}: ${value}`),
  };
  return Object.entries(lines).map(([key, all]) => ({ key, lines: all.flatMap((line) => line || []) })).filter((s) => s.lines.length > 0);
}

/** @param {Service} service @param {ServiceSettings} [settings] */
export function configurationCard(service, settings) {
  if (session.snapshot?.role === 'read') {
    return card('Configuration', '', settingList(publicSettings(service, settings)),
      h('footer', {}, 'The rest needs the deploy role, because a spec can contain passwords.'));
  }
  /** @type {import('./resources.js').Resource<Setting[]>} */
  const spec = load(`services/${service.name}/configuration`, { every: REFRESH_MS, version: settings?.revision });
  return card('Configuration', '', loaded(spec, (all) => settingList(all ?? [])),
    h('footer', {}, h('p', {}, prose(`${OMITTED} See 'orchctl get ${service.name}'.`))));
}
