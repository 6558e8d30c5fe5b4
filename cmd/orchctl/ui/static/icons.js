// @ts-check
import { h } from './dom.js';

const CIRCLE = 'M8 1.5a6.5 6.5 0 1 0 0 13a6.5 6.5 0 0 0 0-13';

/**
 * Outlines on a grid of 16 by 16.
 * @type {Record<string, string>}
 */
const PATHS = {
  overview: 'M2 2h5v6H2zM10 2h4v3h-4zM2 11h5v3H2zM10 8h4v6h-4z',
  projects: 'M1.5 3h4.5l1.5 2h7v8.5h-13z',
  services: 'M8 1.5l6 3v7l-6 3l-6-3v-7zM2 4.5l6 3l6-3M8 7.5v7',
  logs: 'M2 3h12M2 6.3h8M2 9.7h11M2 13h6',
  nodes: 'M2 2h12v5H2zM2 9h12v5H2zM4.5 4.5h.5M4.5 11.5h.5',
  volumes: 'M2.5 4c0-3 11-3 11 0s-11 3-11 0v8c0 3 11 3 11 0V4M2.5 8c0 3 11 3 11 0',
  jobs: `${CIRCLE}M8 4.5V8l2.5 1.5`,
  certificates: 'M3 7h10v7H3zM5 7V5a3 3 0 0 1 6 0v2M8 10v1',
  events: 'M1.5 8H4l2-5l4 10l2-5h2.5',
  good: `${CIRCLE}M5.5 8l2 2l3-4`,
  warn: 'M8 2l6.5 11.5h-13zM8 6.5V9M8 11.3v.1',
  bad: `${CIRCLE}M6 6l4 4M10 6l-4 4`,
  info: `${CIRCLE}M8 7.5V11M8 5v.1`,
  clients: `${CIRCLE}M1.5 8h13M8 1.5c-4 4-4 9 0 13c4-4 4-9 0-13`,
  theme: 'M13.5 9.5a6 6 0 1 1-7-7a5.3 5.3 0 0 0 7 7',
  keyboard: 'M1.5 4h13v8.5h-13zM5 10h6M4.5 7h.1M8 7h.1M11.5 7h.1',
  copy: 'M6 6h8v8H6zM3.5 10H2V2h8v1.5',
};

/** @param {string} name */
export const icon = (name) => h('svg.icon', { viewBox: '0 0 16 16', 'aria-hidden': 'true' }, h('path', { d: PATHS[name] }));
