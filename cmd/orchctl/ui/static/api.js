// @ts-check
// Requests to the server in orchctl.

const TOKEN_KEY = 'orch-token';
const TIMEOUT_MS = 60_000;

export class APIError extends Error {
  /** @param {string} code @param {string} message */
  constructor(code, message) {
    super(message);
    this.code = code;
  }
}

/** @param {unknown} error */
export function toAPIError(error) {
  if (error instanceof APIError) return error;
  return new APIError('disconnected', "orchctl is not responding. If it has ended, run 'orchctl ui' again.");
}

/** @param {string} path @param {RequestInit} options */
export async function request(path, options) {
  const headers = { Authorization: `Bearer ${localStorage.getItem(TOKEN_KEY) ?? ''}`, 'Content-Type': 'application/json' };
  const response = await fetch(`/api/${path}`, { ...options, headers });
  if (response.ok) return response;
  const body = await response.json().catch(() => ({}));
  throw new APIError(body.error?.code ?? 'internal', body.error?.message ?? `HTTP status ${response.status}`);
}

/**
 * Returns the JSON or text at path.
 * @param {string} path
 * @param {AbortSignal} signal
 */
export async function get(path, signal) {
  const response = await request(path, { signal });
  return response.headers.get('Content-Type')?.includes('json') ? response.json() : response.text();
}

/** @param {string} path @param {object} body */
export async function post(path, body) {
  return (await request(path, { method: 'POST', body: JSON.stringify(body), signal: AbortSignal.timeout(TIMEOUT_MS) })).json();
}

/** Exchanges the secret in the URL, if there is one, for a token. */
export async function login() {
  const secret = location.hash.match(/^#login=(.*)$/)?.[1];
  if (!secret) return;
  history.replaceState(null, '', '#/');
  try {
    localStorage.setItem(TOKEN_KEY, (await post('login', { secret })).token);
  } catch {
    // An earlier token may still work. If not, the next request leads to the login page.
  }
}
