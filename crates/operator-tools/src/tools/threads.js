// Shows the threads of the process, and on request their stacks.

import { explain, IS_NEIGHBOUR, read } from './api.js';
import { button, byId, element, setText, showTable } from './elements.js';
import { duration, time } from './format.js';
import { addSection, tableFrame } from './section.js';

/** The process limits this request to 30 seconds itself, and then reports why it has failed. */
const STACKS_TIMEOUT_MS = 35_000;

const COLUMNS = [
  { title: 'Thread', text: (thread) => thread.name },
  { title: 'ID', text: (thread) => String(thread.tid), isNumber: true },
  { title: 'CPU now', text: (thread) => thread.load, isNumber: true },
  { title: 'CPU time', text: (thread) => duration(thread.cpu_ms), isNumber: true },
  { title: 'State', text: describeState },
];

/** The time of the previous response, and the CPU time that each thread had then. */
let previous = { at: 0, cpuMs: new Map() };
let isTakingStacks = false;

const stacksButton = button('Show stacks', showStacks, { id: 'take-stacks' });
const flameGraphLink = element('a', { href: '../profile?seconds=10&format=flamegraph', target: '_blank' });
setText(flameGraphLink, 'Record a flame graph (takes 10 s, opens a new tab)');
const stacksNote = element('p', { id: 'stacks-note', className: 'note' });
stacksNote.setAttribute('role', 'status');

addSection({
  id: 'threads',
  title: 'Threads and CPU profile',
  content: [
    tableFrame('threads-table', 'Threads'),
    element('div', { className: 'actions' }, stacksButton, IS_NEIGHBOUR ? null : flameGraphLink),
    stacksNote,
    element('div', { id: 'stacks' }),
  ],
  path: 'threads?stacks=0',
  show: showThreads,
});

function showThreads(threads) {
  const at = performance.now();
  const rows = threads.map((thread) => ({ ...thread, load: describeLoad(thread, at) }));
  showTable(byId('threads-table'), COLUMNS, rows, (thread) => String(thread.tid));
  previous = { at, cpuMs: new Map(threads.map((thread) => [thread.tid, thread.cpu_ms])) };
}

/** Taking stacks stops each thread for a moment, so this happens only on a click. */
async function showStacks() {
  if (isTakingStacks) return;
  isTakingStacks = true;
  const note = byId('stacks-note');
  setText(note, 'Taking the stacks…');
  try {
    const threads = await read('threads', STACKS_TIMEOUT_MS);
    byId('stacks').replaceChildren(...threads.flatMap(createStack));
    setText(note, `The stacks at ${time(Date.now())}. Each begins with the innermost function.`);
  } catch (error) {
    setText(note, explain('Taking the stacks', error));
  }
  isTakingStacks = false;
}

function createStack({ name, tid, frames, partial, error }) {
  const heading = element('h3', {}, `${name} (${tid})`);
  if (error) return [heading, element('p', { className: 'note' }, `This thread has no stack: ${error}`)];
  const lines = partial ? [...frames, '(further callers are unknown)'] : frames;
  return [heading, element('pre', { tabIndex: 0 }, lines.join('\n'))];
}

function describeLoad(thread, at) {
  const usedMs = thread.cpu_ms - previous.cpuMs.get(thread.tid);
  return usedMs >= 0 ? `${Math.round((100 * usedMs) / (at - previous.at))} %` : '…';
}

function describeState({ state, waits_for: waitsFor, wchan }) {
  if (waitsFor) return `${state}, waits for ${waitsFor}`;
  return wchan ? `${state}, waits in the kernel's ${wchan}` : state;
}
