// Shows the workers that have items, wait for one, or pause.

import { byId, setText, showTable } from './elements.js';
import { count, number } from './format.js';

const ROWS_MAX = 50;

const COLUMNS = [
  { title: 'Worker', text: (worker) => worker.name },
  { title: 'Host', text: (worker) => worker.host ?? 'unknown' },
  { title: 'Stages', text: ({ stages }) => (stages ? stages.join(', ') || 'all' : 'unknown') },
  { title: 'Running', text: describeItems },
  { title: 'Free slots', text: (worker) => (worker.paused ? 'paused' : number(worker.free)), isNumber: true },
];

export function showWorkers({ workers, complete }) {
  showTable(byId('workers'), COLUMNS, workers.slice(0, ROWS_MAX), (worker) => worker.name);
  setText(byId('workers-note'), describeList(workers.length, complete));
}

function describeItems({ running }) {
  const stages = Object.entries(running).map(([stage, items]) => `${number(items)} in ${stage}`);
  return stages.join(', ') || 'nothing';
}

function describeList(known, isComplete) {
  if (known > ROWS_MAX) return `These are ${ROWS_MAX} of ${isComplete ? '' : 'at least '}${count(known, 'worker')}.`;
  if (!isComplete) return 'Some workers may be missing in this list, such as idle ones.';
  return known === 0 ? 'No worker is connected.' : '';
}
