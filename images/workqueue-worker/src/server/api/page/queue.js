// Client for the queue's HTTP API.

const RESPONSE_TIMEOUT_MS = 10_000;
/** Items that are retried or cancelled with one request. */
const ITEMS_PER_CHANGE = 200;
/** For large files, and for responses that wait until something happens. */
const LONG_POLL_TIMEOUT_MS = 7 * 24 * 60 * 60 * 1000;
const TOKEN_KEY = 'token';

/** The status of a request without a valid token. */
export const UNAUTHORIZED = 401;

/** The queue did not respond, or cannot work at the moment. */
export class Unreachable extends Error {}

/** The queue refused a request. The message says why. */
export class Refused extends Error {
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

/** Permissions of the token: `submit`, `work` or `admin`. Until the queue has responded, no changes are offered. */
let scope = 'submit';

/** Difference between the clock of the queue and that of the browser, in milliseconds. */
let clockDifference = 0;

/** The present time by the clock of the queue, which has set all times of items. */
export function queueTime() {
  return Date.now() + clockDifference;
}

export function setToken(token) {
  sessionStorage.setItem(TOKEN_KEY, token);
}

export function hasToken() {
  return sessionStorage.getItem(TOKEN_KEY) !== null;
}

/** Reads what the token allows, and whether the queue ends by itself. */
export async function readAccess() {
  const access = await read('v1/access');
  scope = access.rights;
  return access;
}

/** Whether the token allows to retry, cancel and resume. */
export function mayChange() {
  return scope === 'admin';
}

/** Reads JSON. Fields of `query` without a value are left out. */
export async function read(path, query = {}) {
  const fields = Object.entries(query).filter(([, value]) => value !== undefined && value !== '');
  const parameters = new URLSearchParams(fields);
  const response = await request('GET', fields.length > 0 ? `${path}?${parameters}` : path);
  return response.json();
}

/** Reads JSON that comes only after something has happened. */
export async function readWhenReady(path) {
  const response = await request('GET', path, undefined, LONG_POLL_TIMEOUT_MS);
  return response.json();
}

/** Changes something, and returns the response. The rest of the page is then refreshed at once. */
export async function change(path, body) {
  const response = await request('POST', path, JSON.stringify(body));
  document.dispatchEvent(new Event('queue-changed'));
  return response.json();
}

/**
 * Changes the first `count` of the chosen items, some with each request, so that workers get their responses in
 * between. Items that fail again meanwhile come later, and are left alone. Calls `onProgress` with the number of
 * items that were changed so far.
 */
export async function changeMany(path, choice, count, onProgress) {
  let total = 0;
  let after;
  do {
    const limit = Math.min(count - total, ITEMS_PER_CHANGE);
    const { changed, next } = await change(path, { ...choice, limit, after });
    total += changed;
    after = next;
    onProgress(total);
  } while (after && total < count);
}

export function blobPath(key) {
  return `v1/blobs/${key.split('/').map(encodeURIComponent).join('/')}`;
}

/** Reads a file as a `Blob`. Links cannot send the token, so the page has to. */
export async function readFile(path) {
  const response = await request('GET', path, undefined, LONG_POLL_TIMEOUT_MS);
  return response.blob();
}

async function request(method, path, body, timeout = RESPONSE_TIMEOUT_MS) {
  const headers = {};
  const token = sessionStorage.getItem(TOKEN_KEY);
  if (token) headers.authorization = `Bearer ${token}`;
  if (body !== undefined) headers['content-type'] = 'application/json';

  let response;
  try {
    const signal = AbortSignal.timeout(timeout);
    response = await fetch(path, { method, headers, body, signal, cache: 'no-store' });
  } catch (error) {
    throw new Unreachable(error.message);
  }
  const date = Date.parse(response.headers.get('date'));
  if (date) clockDifference = date - Date.now();
  if (response.ok) return response;

  const problem = await response.json().catch(() => ({}));
  const message = problem.detail ?? `the queue responded with status ${response.status}`;
  if (response.status >= 500) throw new Unreachable(message);
  throw new Refused(response.status, message);
}
