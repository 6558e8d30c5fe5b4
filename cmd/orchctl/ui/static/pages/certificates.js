// @ts-check
import { ago, badge, card, detail, due, empty, filterBox, loaded, noMatch, notice, pageHeader, prose, table } from '../components.js';
import { h } from '../dom.js';
import { NONE, dateTime } from '../format.js';
import { load } from '../resources.js';
import { textFilter } from '../router.js';
import { clusterNow } from '../session.js';

/** An uploaded certificate is not renewed, so its owner is warned this long before it expires. */
const WARN_MS = 14 * 24 * 3600_000;
/** @type {Record<string, import('../health.js').State>} */
const STATES = { valid: ['valid', 'good'], ended: ['expired', 'bad'], ordered: ['ordered', 'info'], failed: ['failed', 'bad'], none: ['no certificate', 'idle'] };

/** @param {Certificate} certificate */
function stateBadge({ state, own, until = '' }) {
  if (state === 'valid' && own && Date.parse(until) - clusterNow() < WARN_MS) return badge('expires soon', 'warn');
  return badge(...(STATES[state] ?? [state, 'idle']));
}

/** @param {Certificate} certificate */
function expiry({ until = '' }) {
  if (!(Date.parse(until) > 0)) return NONE;
  return [Date.parse(until) > clusterNow() ? due(until) : ago(until), detail(dateTime(until).slice(0, 10))];
}

/** @param {Certificate[]} all */
function certificateTable(all) {
  if (all.length === 0) {
    return empty('No certificates yet', 'Give a service host names with the key "hosts". Then have certificates issued, or upload your own:',
      'orchctl cert auto letsencrypt', 'orchctl cert put fullchain.pem privkey.pem');
  }
  const matches = textFilter();
  const shown = all.filter((c) => matches([c.names, c.issuer, STATES[c.state]?.[0]].join(' ')));
  if (shown.length === 0) return noMatch();
  return table(shown, (c) => c.names.join(), [
    ['Names', (c) => c.names.map((name) => h('div', {}, h('strong', {}, name)))],
    ['State', stateBadge],
    ['Issuer', (c) => [c.issuer || NONE, c.own && detail('uploaded')], 'double'],
    ['Expires', expiry],
    ['Next order', ({ next = '' }) => (Date.parse(next) > 0 ? due(next) : NONE)],
    ['Reason', (c) => prose(c.reason), 'text wide muted'],
  ]);
}

export function certificatesPage() {
  /** @type {import('../resources.js').Resource<Certificates>} */
  const listing = load('certificates');
  const acme = listing.value?.acme;
  const all = listing.value?.certificates ?? [];
  return [
    pageHeader('Certificates', acme ? `Issued and renewed by ${acme.directory}` : 'TLS certificates, and the host names without one.', filterBox('Filter certificates')),
    !acme && all.length > 0 && notice('info', "Certificates are not issued or renewed automatically. Turn that on with 'orchctl cert auto letsencrypt'."),
    card('', '', loaded(listing, () => certificateTable(all))),
  ];
}
