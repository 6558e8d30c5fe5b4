// @ts-check
// Follows the logs of some services, and keeps the newest lines in the order of their times.
import { request, toAPIError } from './api.js';
import { plainText } from './format.js';
import { clusterNow } from './session.js';

export const MAX_LINES = 5000;
const MAX_LINE_LENGTH = 4000;
const RETRY_MS = 3000;

/** @typedef {{id: number, at: number, service: string, source: string, text: string, notice: boolean, view?: VNode}} Line */

let nextID = 0;

export class LogStream {
  /** @type {Line[]} */
  lines = [];
  error = '';
  #controller = new AbortController();

  /** @param {string} query */
  constructor(query) {
    this.query = query;
  }

  /** Reads until close is called. */
  async follow() {
    while (!this.closed) {
      try {
        await this.#read();
        this.error = 'The log stream has ended. Reconnecting…';
      } catch (error) {
        this.error = toAPIError(error).message;
      }
      await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
    }
  }

  close() {
    this.#controller.abort();
  }

  get closed() {
    return this.#controller.signal.aborted;
  }

  async #read() {
    const { body } = await request(`logs?${this.query}`, { signal: this.#controller.signal });
    if (!body) return;
    const reader = body.pipeThrough(new TextDecoderStream()).getReader();
    this.error = '';
    this.lines = []; // every stream starts with the recent lines
    let rest = '';
    for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
      const records = (rest + chunk.value).split('\n');
      rest = records.pop() ?? '';
      const added = records.filter(Boolean).map((record) => toLine(JSON.parse(record)));
      this.lines = this.lines.concat(added).sort((a, b) => a.at - b.at).slice(-MAX_LINES);
    }
  }
}

/** @param {LogLine} record @returns {Line} */
function toLine({ at, service, number, before, notice = false, line = '' }) {
  const text = line.length > MAX_LINE_LENGTH ? `${line.slice(0, MAX_LINE_LENGTH)}… (truncated)` : line;
  const source = [service, before ? 'before' : number].filter(Boolean).join('/');
  return { id: nextID++, at: at ? Date.parse(at) : clusterNow(), service, source, text: plainText(text), notice };
}
