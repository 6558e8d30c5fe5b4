// @ts-check
// The names that orchctl prints for some values of the API, as in its display_names.go.

const NAMES = new Map([
  ['ca-signs', 'ca-activated'],
  ['certificate-asked', 'certificate-requested'],
  ['cluster-made', 'cluster-created'],
  ['forgotten', 'removed'],
  ['image-came', 'image-fetched'],
  ['polled', 'leader-elected'],
  ['registry-forgotten', 'registry-logout'],
  ['registry-known', 'registry-login'],
  ['renewed', 'replaced'],
  ['renewing', 'replacing'],
  ['roll-out-failed', 'rollout-failed'],
  ['scale-by-hand', 'scale-manual'],
  ['silent', 'unresponsive'],
  ['task-begun', 'before-started'],
  ['task-ended', 'before-ended'],
  ['task-timed-out', 'before-timed-out'],
  ['token-made', 'token-created'],
  ['transfer-asked', 'transfer-requested'],
  ['image (built again)', 'image (rebuilt)'],
  ['image (moved)', 'image (new digest)'],
  ['name', 'DNS failover'],
  ['names', 'service discovery'],
]);

/** @param {string} value an event's kind, an impairment or the key of a change */
export const displayName = (value) => NAMES.get(value) ?? value;
