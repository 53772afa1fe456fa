// Keeps the page up to date, and tells when the queue cannot be reached.

import { byId, say, setText } from './elements.js';
import { showFailures } from './failures.js';
import { number, time } from './format.js';
import { showItemOfAddress } from './item.js';
import { offerStages, refreshItems } from './items.js';
import { setPipeline, showStages, showSubmissions } from './progress.js';
import { hasToken, read, readAccess, readWhenReady, Refused, setToken, UNAUTHORIZED, Unreachable } from './queue.js';
import { showThroughput } from './throughput.js';
import { showWorkers } from './workers.js';

const REFRESH_MS = 2_000;
/** Pause while the page is in the background. Its title still shows the number of dead-lettered items. */
const REFRESH_HIDDEN_MS = 30_000;
/** While the queue reads the causes of many dead-lettered items, which it does in parts. */
const REFRESH_COUNTING_MS = 200;

/** Whether the queue has not read all causes yet. */
let isCounting = false;
/** When the queue stopped responding. */
let unreachableSince;
/** Whether this is the queue of `run --each`, which ends when all files were processed. */
let ends = false;
/** The result of `run --each`, in words. */
let outcome;
let isWaitingForOutcome = false;
/** Ends the present pause between two refreshes. */
let wake = () => {};

async function run() {
  let isEnded = false;
  while (!isEnded) {
    const start = Date.now();
    try {
      await refresh();
      showReachable();
    } catch (error) {
      isEnded = ends && error instanceof Unreachable;
      if (isEnded) showEnd();
      else await showProblem(error);
    }
    await wait(pauseAfter(Date.now() - start));
  }
}

/** How long to wait after a refresh that took so many milliseconds. */
function pauseAfter(took) {
  if (isCounting) return REFRESH_COUNTING_MS;
  const pause = document.hidden ? REFRESH_HIDDEN_MS : REFRESH_MS;
  // A busy queue is asked less often.
  return Math.max(pause, 5 * took);
}

function wait(ms) {
  return new Promise((resolve) => {
    wake = resolve;
    setTimeout(resolve, ms);
  });
}

async function refresh() {
  isCounting = false;
  if (!byId('connection').dataset.rights) await showPermissions();
  if (ends && outcome === undefined) waitForOutcome();

  const { pipeline, stages } = await read('v1/status');
  const failed = stages.reduce((sum, stage) => sum + stage.items.dead, 0);
  setText(byId('pipeline'), pipeline || 'Queue');
  document.title = failed > 0 ? `(${number(failed)} dead-lettered) ${pipeline}` : pipeline;

  setPipeline(await read('v1/pipeline'));
  showStages(stages);
  showThroughput(stages);
  offerStages(stages);
  const causes = failed > 0 ? await read('v1/causes') : { causes: [], counted: 0, dead: 0 };
  isCounting = causes.counted < causes.dead;
  showFailures(causes);
  const { submissions } = await read('v1/runs');
  showSubmissions(submissions);
  showWorkers(await read('v1/workers'));
  await refreshItems();
  await showItemOfAddress();
}

// === Connection ===

function showReachable() {
  unreachableSince = undefined;
  setText(byId('connection'), 'Connected');
  document.body.classList.remove('unreachable');
}

/** The process of `run --each` has ended, so it cannot be asked again. */
function showEnd() {
  setText(byId('connection'), outcome ?? 'The run has ended, or its process was stopped.');
  document.body.classList.add('ended');
  for (const control of document.querySelectorAll('main button, main input, main select')) control.disabled = true;
}

/** Waits for the end of `run --each`, whose last response has its result. */
async function waitForOutcome() {
  if (isWaitingForOutcome) return;
  isWaitingForOutcome = true;
  try {
    const { done, dead, cancelled, left, stages, failures } = await readWhenReady('v1/outcome');
    const numbers = { done, 'dead-lettered': dead, cancelled, 'not finished': left };
    const known = Object.entries(numbers).filter(([, value]) => value > 0);
    const result = known.map(([name, value]) => `${number(value)} ${name}`).join(', ') || 'nothing to do';
    const hint = dead > 0 ? ' Rerun the command to retry dead-lettered files.' : '';
    outcome = `The run has ended: ${result}.${hint}`;
    showStages(stages);
    showFailures(failures);
    wake();
  } catch {
    // The connection was closed. The next refresh waits again, or notices that the process has ended.
  } finally {
    isWaitingForOutcome = false;
  }
}

async function showProblem(error) {
  if (error instanceof Refused && error.status === UNAUTHORIZED) {
    await askForToken(hasToken() ? 'The queue does not know this token.' : '');
    return;
  }
  if (error instanceof Unreachable) {
    unreachableSince ??= Date.now();
    const since = `Not reachable since ${time(unreachableSince)}`;
    setText(byId('connection'), `${since}. The numbers below are stale. Reconnecting…`);
    document.body.classList.add('unreachable');
    return;
  }
  say(error.message, true);
}

// === Permissions ===

async function showPermissions() {
  const { rights, ends: queueEnds } = await readAccess();
  byId('connection').dataset.rights = rights;
  byId('rights').hidden = rights === 'admin';
  const text = `Your token has \`${rights}\` permissions. It shows everything, but cannot retry or cancel items, `
    + 'or resume stages. That needs an `admin` token.';
  setText(byId('rights').querySelector('p'), text);
  ends = queueEnds;
}

async function askForToken(problem) {
  const dialog = byId('token');
  const field = dialog.querySelector('input');
  setText(byId('token-error'), problem);
  field.value = '';
  dialog.showModal();
  await new Promise((resolve) => {
    dialog.addEventListener('close', resolve, { once: true });
  });
  if (field.value) setToken(field.value.trim());
  delete byId('connection').dataset.rights;
  // After a moment, so that the dialog comes again if it was closed without a token.
  setTimeout(() => wake(), 0);
}

byId('rights').querySelector('button').addEventListener('click', async () => {
  await askForToken('');
});

// === Start ===

document.addEventListener('visibilitychange', () => {
  if (!document.hidden) wake();
});
document.addEventListener('queue-changed', () => wake());
// Actions such as a click on `Retry` fail here if the queue refuses them or cannot be reached.
window.addEventListener('unhandledrejection', ({ reason }) => say(reason.message, true));

run();
