// Shows how often and how long threads have waited for each named lock.

import { byId, element, showTable } from './elements.js';
import { microseconds, number } from './format.js';
import { addSection, tableFrame } from './section.js';

const COLUMNS = [
  { title: 'Lock', text: (lock) => lock.name },
  { title: 'Taken', text: (lock) => number(lock.acquisitions), isNumber: true },
  { title: 'Waits', text: (lock) => number(lock.waits), isNumber: true },
  { title: 'Time waited', text: (lock) => microseconds(lock.wait_us), isNumber: true },
  { title: 'Longest wait', text: (lock) => microseconds(lock.wait_us_max), isNumber: true },
  { title: 'Waiting now', text: (lock) => number(lock.waiting), isNumber: true },
];

addSection({
  id: 'locks',
  title: 'Locks',
  content: [
    element('p', { className: 'note' }, 'How often threads had to wait for each lock, since the start of the process.'),
    tableFrame('locks-table', 'Locks'),
  ],
  path: 'locks',
  show: showLocks,
});

function showLocks({ locks }) {
  showTable(byId('locks-table'), COLUMNS, locks, (lock) => lock.name);
}
