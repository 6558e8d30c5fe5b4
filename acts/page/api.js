// The API client. It retries requests when that is safe, and reports why a request is taking long.
const maxAttempts = 7;
const maxBackoff = 8000; // ms between attempts
const maxRetryAfter = 30000; // ms; the cap on a Retry-After header
const requestTimeout = 30000; // ms; as long as the proxy waits for a response
const uploadTimeout = 420000; // ms; 1 MiB is 1.4 MB in base64, which takes 341 s at the minimum rate (4 KiB/s), plus 30 s to store it

// RequestError means that the service rejected the request. Its message is suitable for users.
// retryAfter is the value of the Retry-After header in seconds, or 0.
export class RequestError extends Error {
  constructor(status, message, retryAfter) { super(toSentence(message)); this.detail = message; this.status = status; this.retryAfter = Number(retryAfter ?? 0); }
}

/**
 * Turns an API error message into a sentence. It drops the leading field name if the rest reads as a sentence.
 * @param {string} message
 * @returns {string}
 */
function toSentence(message) {
  const text = message.replace(/^\w+: (?=the |there |this |you |["“])/, "")
    .replace(/try again in (\d{3,}) seconds$/, (_, seconds) => `try again in ${Math.ceil(seconds / 60)} minutes`);
  return text.replace(/^(?!\w+:)[a-z]/, (first) => first.toUpperCase()) + (text.endsWith(".") ? "" : ".");
}

// UnknownOutcomeError means that the request may or may not have been applied. Its message gives
// the reason and says what to do.
export class UnknownOutcomeError extends Error {
  constructor(reason) { super(`${reason} Please try again.`); this.reason = reason; }
}

let waiting = 0;
let reportStatus = () => {};

// onRetryStatus registers a callback that gets a status message while a request is being retried,
// and "" afterwards.
export function onRetryStatus(f) { reportStatus = f; }

const sleep = (ms) => new Promise((done) => setTimeout(done, ms));

function retryDelay(n, retryAfter) {
  const seconds = Number(retryAfter);
  if (retryAfter && seconds >= 0) return Math.min(maxRetryAfter, seconds * 1000 + Math.random() * 250);
  return Math.min(maxBackoff, 300 * 2 ** n) * (0.75 + Math.random() / 2);
}

function failureReason(status) {
  if (status === 0) return "No connection.";
  if (status === 503 || status === 429) return "The service is busy.";
  if (status === 500) return "Something went wrong on our end.";
  return "The service isn’t responding.";
}

// send makes one attempt and returns {status, text, header}. Status 0 means that there was no
// response.
async function send(method, path, body) {
  try {
    const r = await fetch(path, { method, body: body === undefined ? undefined : text(body), headers: body === undefined ? {} : { "Content-Type": "application/json" }, cache: "no-store", signal: AbortSignal.timeout(requestTimeout) });
    return { status: r.status, text: await r.text(), header: (k) => r.headers.get(k) };
  } catch {
    return { status: 0, text: "", header: () => null };
  }
}

// Act IDs have 64 bits, but JavaScript numbers only 53, so IDs are kept as strings. The pattern
// cannot match inside a caption, where its quotes would be escaped.
function parseJSON(text) {
  try { return JSON.parse(text.replace(/"actId":\s*(\d+)/g, '"actId":"$1"')); } catch { return null; }
}

const text = (body) => (typeof body === "string" ? body : JSON.stringify(body));

// hadNoEffect reports whether the request certainly changed nothing, so that any method can be
// retried. A crashed container responds with 500 and either says so or sends no JSON error. A
// container that dies during a request (502) may have applied it.
const hadNoEffect = (response) => response.status === 503 || (response.status === 500 && /^this container has crashed/.test(parseJSON(response.text)?.error?.message ?? "this container has crashed"));
const isTransientFailure = (response) => response.status === 0 || response.status >= 500 || response.status === 429;

// isLongLimit reports whether the service has imposed a limit that lasts too long to wait for.
const isLongLimit = (response) => response.status === 429 && Number(response.header("Retry-After")) * 1000 > maxRetryAfter && parseJSON(response.text)?.error !== undefined;

function parseResponse(text) {
  if (text === "") return null;
  const value = parseJSON(text);
  if (value === null) throw new UnknownOutcomeError("The service sent an unexpected response.");
  return value;
}

// request sends a request, and retries it if it is idempotent or had no effect. After an attempt
// with an unknown outcome, alreadyDone(response) can turn an error into success. finalStatus is a
// status that is normally retried, but is final for this request.
export async function request(method, path, { body, idempotent = method === "GET", alreadyDone, finalStatus, sender = send, parse = parseResponse } = {}) {
  let outcomeUnknown = false;
  let reported = false;
  try {
    for (let n = 0; ; n++) {
      const response = await sender(method, path, body);
      if (!isTransientFailure(response) || response.status === finalStatus || isLongLimit(response)) {
        if (response.status < 400) return parse(response.text);
        if (outcomeUnknown && alreadyDone?.(response)) return null;
        throw new RequestError(response.status, parseJSON(response.text)?.error?.message ?? `The request failed (error ${response.status}).`, response.header("Retry-After"));
      }
      if (!hadNoEffect(response)) outcomeUnknown = true;
      if (n + 1 === maxAttempts || !(idempotent || hadNoEffect(response))) throw new UnknownOutcomeError(failureReason(response.status));
      const wait = retryDelay(n, response.header("Retry-After"));
      if (!reported) { reported = true; waiting++; }
      reportStatus(`${failureReason(response.status)} Trying again${wait >= 1000 ? ` in ${Math.round(wait / 1000)}\u00a0s` : ""}…`);
      await sleep(wait);
    }
  } finally {
    if (reported && --waiting === 0) reportStatus("");
  }
}

// upload returns a sender that reports its progress, from 0 to 1.
export const upload = (progress) => (method, path, body) => new Promise((done) => {
  const x = new XMLHttpRequest();
  x.open(method, path);
  x.setRequestHeader("Content-Type", "application/json");
  x.timeout = uploadTimeout;
  x.upload.onprogress = (e) => { if (e.lengthComputable) progress(e.loaded / e.total); };
  x.onload = () => done({ status: x.status, text: x.responseText, header: (k) => x.getResponseHeader(k) });
  x.onerror = x.onabort = x.ontimeout = () => done({ status: 0, text: "", header: () => null });
  x.send(text(body));
});

// pathSegment encodes a name for use in a path. Browsers resolve "." and ".." even if they are
// encoded, which would turn the request into a different one.
function pathSegment(name) {
  if (name === "." || name === "..") throw new RequestError(400, `The name “${name}” can’t be used in a browser.`);
  return encodeURIComponent(name);
}

const query = (o) => new URLSearchParams(Object.entries(o).filter(([, v]) => v !== undefined));

/**
 * Returns the number of acts by category, in the order of the response. An object would move names
 * such as "1" to the front, so the order comes from the text, in which every string is a name.
 * @param {string} text
 * @returns {Map<string, number>}
 */
function parseCategories(text) {
  const sizes = parseResponse(text);
  const names = (text.match(/"(?:[^"\\]|\\.)*"/gs) ?? []).map((quoted) => JSON.parse(quoted));
  return new Map(names.map((name) => [name, sizes[name]]));
}

export const categories = () => request("GET", "/api/v1/categories?order=oldest", { parse: parseCategories });
export const addCategory = (name) => request("POST", "/api/v1/categories", { body: [name], idempotent: true, alreadyDone: alreadyExists });
export const removeCategory = async (name) => request("DELETE", `/api/v1/categories/${pathSegment(name)}`, { idempotent: true, alreadyDone: notFound });

// feed returns {acts, next}: one page of the acts of a category, of a user, or of everyone.
export const feed = ({ category, user }, before, limit) => request("GET", `/api/v1/feed?${query({ category, user, before, limit })}`);
export const act = (id) => request("GET", `/api/v1/feed/${pathSegment(id)}`);
export const vote = (id, up) => request(up ? "PUT" : "DELETE", `/api/v1/feed/${id}/vote`, { idempotent: true });
export const editCaption = (id, caption) => request("PUT", `/api/v1/feed/${id}/caption`, { body: { caption }, idempotent: true });
export const removeAct = (id) => request("DELETE", `/api/v1/acts/${id}`, { idempotent: true, alreadyDone: notFound });
export const image = (id, w) => `/api/v1/acts/${id}/image?w=${w}`;

let needsHttps = false;

export async function session() {
  const current = await request("GET", "/api/v1/sessions");
  needsHttps = current?.needsHttps === true;
  return current;
}

// sendPassword keeps a password in the browser if the service would refuse it for lack of HTTPS.
async function sendPassword(method, path, options) {
  if (needsHttps) throw new RequestError(400, "This site accepts passwords only over HTTPS, so yours was not sent.");
  return request(method, path, options);
}

export const signIn = (username, password) => sendPassword("POST", "/api/v1/sessions", { body: { username, password }, idempotent: true, finalStatus: 429 });
export const signOut = () => request("DELETE", "/api/v1/sessions", { idempotent: true });
export const addUser = (username, password) => sendPassword("POST", "/api/v1/users", { body: { username, password }, idempotent: true, alreadyDone: alreadyExists });
export const removeUser = async (name) => request("DELETE", `/api/v1/users/${pathSegment(name)}`, { idempotent: true, alreadyDone: notFound });
export const removeUserAndActs = async (name) => request("DELETE", `/api/v1/users/${pathSegment(name)}?acts=delete`, { idempotent: true, alreadyDone: notFound, finalStatus: 501 });
export const changePassword = async (name, password, newPassword) => sendPassword("PUT", `/api/v1/users/${pathSegment(name)}/password`, { body: { password, newPassword }, finalStatus: 429 });

// After an attempt with an unknown outcome, these errors mean that it succeeded. The service keeps
// the wording of both phrases (see writeError in handlers.go).
const alreadyExists = (response) => response.status === 400 && /exists already/.test(response.text);
const notFound = (response) => response.status === 400 && /there is no/.test(response.text);

// addAct is safe to retry, because the client chooses the act's ID.
export const addAct = (act, progress) => request("POST", "/api/v1/acts", { body: act, idempotent: true, alreadyDone: alreadyExists, sender: upload(progress) });
export const isAlreadyExists = (e) => e instanceof RequestError && alreadyExists({ status: e.status, text: e.detail });
export const isNotFound = (e) => e instanceof RequestError && notFound({ status: e.status, text: e.detail });
export const isActIdTaken = (e) => e instanceof RequestError && e.status === 400 && /actId.*exists already/.test(e.detail);
export const isUsernameTaken = (e) => e instanceof RequestError && e.status === 400 && /username.*exists already/.test(e.detail);

/**
 * Returns the existing name that a refused one resembles, if the error gives it.
 * @param {RequestError} e
 * @returns {string | null}
 */
export function similarName(e) {
  const quoted = /(".*") exists already, and names must differ/.exec(e.detail)?.[1];
  try {
    return JSON.parse(quoted ?? "null");
  } catch {
    return null; // Go has a few escapes that JSON lacks
  }
}
