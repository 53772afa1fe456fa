// Follows the log of the process. Only 8 clients may do that at a time, so a hidden tab closes its stream.

import { explain, Refused, request } from './api.js';
import { byId, setText } from './elements.js';
import { addLines, addRemark, applyFilter, describeLines, isEmpty, isShown } from './log-view.js';
import { repeatWhileVisible } from './polling.js';

const RECONNECT_MS = 3000;
/** Number of earlier lines with which a stream begins. The view must keep more lines, or they would be shown twice. */
const TAIL = 200;

/** Why no new lines arrive. This is empty while the stream is open. */
let trouble = '';

export function startLog() {
  byId('log-filter').oninput = () => {
    applyFilter();
    showNote();
  };
  repeatWhileVisible(RECONNECT_MS, async (signal) => {
    let refusal = null;
    try {
      await follow(signal);
    } catch (error) {
      if (error instanceof Refused) refusal = explain('Following the log', error);
    }
    if (!signal.aborted) trouble = refusal ?? 'The connection to the log is lost. This page keeps trying.';
    showNote();
  });
}

async function follow(signal) {
  const response = await request(`logs?follow=1&tail=${TAIL}`, { signal });
  trouble = '';
  showNote();

  let isFirstBatch = true;
  let isRepeating = true;
  for await (let lines of batchesOfLines(response)) {
    // A new stream begins with lines that the previous one has sent, unless many were written in between.
    if (isFirstBatch && !isEmpty() && !isShown(lines[0])) {
      addRemark('Lines may be missing here, because this page was hidden or not connected.');
    }
    isFirstBatch = false;
    if (isRepeating) {
      const firstNew = lines.findIndex((line) => !isShown(line));
      if (firstNew < 0) continue;
      lines = lines.slice(firstNew);
      isRepeating = false;
    }
    addLines(lines);
    showNote();
  }
}

/** Yields the complete lines of a response as they arrive. */
async function* batchesOfLines(response) {
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let unfinished = '';
  for (;;) {
    const { done, value } = await reader.read();
    if (done) return;
    const lines = (unfinished + value).split('\n');
    unfinished = lines.pop();
    if (lines.length > 0) yield lines;
    // A flood of lines must leave the browser time for clicks.
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
}

function showNote() {
  setText(byId('log-note'), trouble || describeLines());
}
