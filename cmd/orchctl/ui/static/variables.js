// @ts-check
// The variables that 'orchctl env set' has given a project. No route returns their values.
import { actionButton } from './actions.js';
import { ago, card, detail, loaded } from './components.js';
import { h } from './dom.js';
import { load } from './resources.js';

/**
 * Returns one group for the services that got a variable from the same command, and so have the same value.
 * @param {Variable[]} variables
 */
function groupByCommand(variables) {
  /** @type {Map<string, Variable[]>} */
  const groups = new Map();
  for (const variable of variables) {
    const key = `${variable.name} ${variable.at}`;
    groups.set(key, [...(groups.get(key) ?? []), variable]);
  }
  return [...groups.values()];
}

/** @param {string} project @param {Variable[]} group */
function variableRow(project, group) {
  const [{ name: variable, at, by, attachment }] = group;
  const services = group.map((v) => v.service);
  const holders = group.map((v) => (v.absent ? `${v.service} (absent)` : v.service)).join(', ');
  return h('li.row', { key: `${variable} ${services[0]}`, 'data-variable': variable },
    h('div', {}, h('strong.mono', {}, variable),
      detail([holders, attachment && ` · database ${attachment.database}`, ' · ', ago(at), by && ` by ${by}`])),
    h('div.tools', { role: 'group', 'aria-label': variable },
      actionButton('Change', { action: 'env-set', project, variable, services }, 'Set variable'),
      actionButton('Unset', { action: 'env-unset', project, variable, services })));
}

/** @param {string} project @param {Service[]} present its services */
export function variablesCard(project, present) {
  const names = present.map((s) => s.name);
  const services = names.length === 1 ? names : []; // a secret goes to no service by accident
  const add = actionButton('Set variable', { action: 'env-set', project, variable: '', services });
  /** @type {import('./resources.js').Resource<Variable[]>} */
  const variables = load('env?absent=1');
  return card('Variables', names.length > 0 && add, loaded(variables, (all) => {
    const own = (all ?? []).filter((v) => (v.absent ? v.project === project : names.includes(v.service)));
    if (own.length === 0) return h('p.body.muted', {}, "None are set. Those of the file are on each service's page.");
    return h('ul.list', {}, groupByCommand(own).map((group) => variableRow(project, group)));
  }));
}
