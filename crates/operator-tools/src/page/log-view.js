// Shows the latest lines of the log, and filters them.

import { byId, element } from './elements.js';
import { count, number, time } from './format.js';

const LINES_MAX = 1000;

const view = byId('log');
/** For each row, the line as the process has sent it. */
const sources = new WeakMap();

// The end stays in view when the size changes: when the page first appears, or when a phone is turned.
let wasAtEnd = true;
view.addEventListener('scroll', () => (wasAtEnd = isAtEnd()));
new ResizeObserver(() => {
  if (wasAtEnd) view.scrollTop = view.scrollHeight;
}).observe(view);

export function isEmpty() {
  return view.childElementCount === 0;
}

export function isShown(line) {
  return [...view.children].some((row) => sources.get(row) === line);
}

/** Adds lines of the log, each of which is a JSON object. */
export function addLines(lines) {
  const rows = [];
  for (const line of lines.slice(-LINES_MAX)) {
    const row = createRow(line);
    sources.set(row, line);
    rows.push(row);
  }
  addRows(rows);
}

/** Adds a sentence of the page between the lines. */
export function addRemark(text) {
  addRows([remark(text)]);
}

export function applyFilter() {
  for (const row of view.children) row.hidden = !matches(row);
  view.scrollTop = view.scrollHeight;
}

export function describeLines() {
  const all = count(view.childElementCount, 'line');
  if (byId('log-filter').value === '') return `New lines appear as they are written. This page keeps the last ${number(LINES_MAX)}.`;
  return `The filter matches ${number(view.querySelectorAll('p:not([hidden])').length)} of ${all}.`;
}

/** Follows the end of the log, unless the reader has scrolled up. Then the same lines stay in view. */
function addRows(rows) {
  const top = view.scrollTop;
  const followsEnd = isAtEnd();
  for (const row of rows) row.hidden = !matches(row);
  view.append(...rows);

  const fullHeight = view.scrollHeight;
  while (view.childElementCount > LINES_MAX) view.firstElementChild.remove();
  const removedHeight = fullHeight - view.scrollHeight;
  view.scrollTop = followsEnd ? view.scrollHeight : top - removedHeight;
}

function isAtEnd() {
  return view.scrollHeight - view.scrollTop - view.clientHeight < 8;
}

function matches(row) {
  return row.textContent.toLowerCase().includes(byId('log-filter').value.toLowerCase());
}

function createRow(line) {
  let entry;
  try {
    entry = JSON.parse(line);
  } catch {
    return element('p', {}, line);
  }
  const { timestamp, level, target, message, ...fields } = entry;
  if (!level && 'dropped' in fields) {
    return remark(`This page read too slowly, and missed ${count(fields.dropped, 'line')} here.`);
  }
  if (!level && 'oversize_bytes' in fields) {
    return remark(`A line of ${number(fields.oversize_bytes)} bytes is too long to be shown here.`);
  }
  if (!level) return element('p', {}, line);

  const details = Object.entries(fields).map(([name, value]) => ` ${name}=${JSON.stringify(value)}`);
  const row = element(
    'p',
    {},
    element('span', { title: timestamp }, time(Date.parse(timestamp))),
    ` ${level.padEnd(5)} `,
    element('span', {}, `${target}: `),
    message ?? '',
    element('span', {}, details.join('')),
  );
  row.dataset.level = level;
  return row;
}

function remark(text) {
  return element('p', { className: 'remark' }, text);
}
