// Repeats work while a reader can see the page. A hidden tab causes no requests.

/**
 * Runs `work` again and again, with a pause between the runs, while the tab is visible. `work` must handle its own
 * errors. It gets a signal that is aborted when the tab is hidden.
 */
export async function repeatWhileVisible(pauseMs, work) {
  for (;;) {
    while (document.hidden) await nextVisibilityChange();

    const hidden = new AbortController();
    const abort = () => hidden.abort();
    document.addEventListener('visibilitychange', abort);
    await work(hidden.signal);
    await sleep(pauseMs, hidden.signal);
    document.removeEventListener('visibilitychange', abort);
  }
}

function nextVisibilityChange() {
  return new Promise((resolve) => document.addEventListener('visibilitychange', resolve, { once: true }));
}

/** Waits for some time, or until the signal is aborted. */
async function sleep(ms, signal) {
  if (signal.aborted) return;
  await new Promise((resolve) => {
    setTimeout(resolve, ms);
    signal.addEventListener('abort', resolve);
  });
}
