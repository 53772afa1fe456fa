// Shows each setting with its value, and where it was set.

import { byId, element, showTable } from './elements.js';
import { addSection, tableFrame } from './section.js';

const SOURCES = { flag: 'command line', env: 'environment' };

const COLUMNS = [
  { title: 'Setting', text: (setting) => setting.name },
  { title: 'Value', text: describeValue },
  { title: 'Set by', text: describeSource },
];

addSection({
  id: 'config',
  title: 'Configuration',
  content: [
    element('p', { className: 'note' }, 'Explicit settings are listed before defaults. Secrets are redacted.'),
    tableFrame('config-table', 'Settings'),
  ],
  path: 'config',
  show: showConfig,
  pauseMs: 10_000,
});

function showConfig({ file, values }) {
  const settings = Object.entries(values).map(([name, setting]) => ({ ...setting, name, file }));
  const isDefault = (setting) => setting.source === 'default';
  settings.sort((first, second) => isDefault(first) - isDefault(second));
  const mark = (row, setting) => row.classList.toggle('default', isDefault(setting));
  showTable(byId('config-table'), COLUMNS, settings, (setting) => setting.name, mark);
}

function describeValue({ secret, set, value }) {
  if (secret && set) return '(hidden)';
  if (value === null || value === undefined) return '–';
  return typeof value === 'string' ? value : JSON.stringify(value);
}

function describeSource({ source, file, line }) {
  return line ? `${file}, line ${line}` : (SOURCES[source] ?? source);
}
