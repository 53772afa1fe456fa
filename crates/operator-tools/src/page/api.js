// Sends requests to the admin interface. Paths are relative, so that the page works behind a proxy that adds a prefix.

/** The address of `/mgmt/v1/`. It follows from that of this script, so that the own pages of images can use it too. */
const BASE = new URL('../', import.meta.url);
/** Whether another process of the pod serves this page, as a read-only view. */
export const IS_NEIGHBOUR = /\/mgmt\/v1\/pod\/[^/]+\/mgmt\/v1\/$/.test(BASE.pathname);
/** A process that needs longer than this for a simple response counts as unresponsive. */
const TIMEOUT_MS = 8000;

/** There was no response. */
export class Unreachable extends Error {
  constructor() {
    super('The process is not responding.');
  }
}

/** The response has an error status. The message is the reason that the process gave. */
export class Refused extends Error {
  constructor(status, detail) {
    super(detail ?? `the response has status ${status}`);
    this.status = status;
  }
}

/** Set by the first response with status 401. No more requests are sent, since a new token needs a reload. */
let tokenRefusal = null;

/** Sends a request to a path below `/mgmt/v1/`, and returns the response if its status is a success. */
export async function request(path, options = {}) {
  if (tokenRefusal) throw tokenRefusal;
  const signal = options.signal ?? AbortSignal.timeout(TIMEOUT_MS);
  const response = await orUnreachable(fetch(new URL(path, BASE), { cache: 'no-store', ...options, signal }));
  if (response.ok) return response;

  const problem = await response.json().catch(() => null);
  // An error of the server without problem details comes from a proxy that cannot reach the process.
  if (response.status >= 500 && !problem?.detail) throw new Unreachable();
  const refusal = new Refused(response.status, problem?.detail);
  if (response.status === 401) tokenRefusal = refusal;
  throw refusal;
}

export async function read(path, timeoutMs = TIMEOUT_MS) {
  const response = await request(path, { signal: AbortSignal.timeout(timeoutMs) });
  return orUnreachable(response.json());
}

export async function change(method, path, body) {
  const headers = { 'X-Mgmt': '1', 'Content-Type': 'application/json' };
  await request(path, { method, headers, body: body && JSON.stringify(body) });
}

/** A sentence that describes what has failed and why. */
export function explain(action, error) {
  if (error instanceof Unreachable) return `${action} failed because the process is not responding.`;
  if (error.status === 401) return `${action} failed, because your token is no longer valid.`;
  return `${action} failed: ${error.message}`;
}

function orUnreachable(promise) {
  return promise.catch(() => {
    throw new Unreachable();
  });
}
