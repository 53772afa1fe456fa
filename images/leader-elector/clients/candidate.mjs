// Acquires, renews and resigns a lease of leader-elector. Copy this file into your application.
import { readFileSync } from "node:fs";
import { setTimeout } from "node:timers/promises";

const address = process.env.ELECTOR_ADDRESS ?? "127.0.0.1:4040";
const tokenFile = process.env.ELECTOR_TOKEN_FILE;
const now = () => Math.floor(performance.now());

async function post(path, body, timeoutMs) {
  try {
    const bearer = tokenFile ? readFileSync(tokenFile, "utf8") : (process.env.ELECTOR_TOKEN ?? "none");
    const headers = { Authorization: `Bearer ${bearer.trim()}` };
    const signal = AbortSignal.timeout(timeoutMs);
    const response = await fetch(`http://${address}${path}`, { method: "POST", headers, body, signal });
    return { status: response.status, body: await response.text() };
  } catch (error) {
    return { status: 0, body: String(error.cause ?? error) };
  }
}

export function campaign(startedLeading, stoppedLeading) {
  const closed = new AbortController();
  const sleep = (ms) => setTimeout(Math.max(0, ms), null, { signal: closed.signal }).catch(() => {});
  let resigned;

  async function run() {
    while (!closed.signal.aborted) {
      const { status, body } = await post("/becomeLeader", '{"wait_ms": 30000}', 35_000);
      if (status === 200) {
        resigned = lead(JSON.parse(body));
        await resigned;
      } else if (status !== 409) {
        console.error("failed to acquire the lease; retrying:", body);
        await sleep(1000);
      }
    }
  }

  async function lead({ session, token }) {
    const lease = JSON.stringify({ session, token });
    let leading = false;
    let deadline = now() + 5000; // Time limit of the first renewal.
    try {
      for (let sent = now(); !closed.signal.aborted && sent < deadline; sent = now()) {
        const { status, body } = await post("/renewLeadership", lease, deadline - sent);
        if (status === 409) break;
        let pause = 200;
        if (status === 200) {
          const fields = JSON.parse(body);
          deadline = sent + fields.valid_for_ms;
          pause = fields.renew_after_ms;
          if (!leading && now() < deadline) {
            leading = true;
            startedLeading(token);
          }
        }
        await sleep(Math.min(sent + pause, deadline) - now());
      }
    } finally {
      if (leading) await stoppedLeading();
      await post("/resign", lease, 5000);
    }
  }

  run();
  return {
    async close() {
      closed.abort();
      await resigned;
    },
  };
}
