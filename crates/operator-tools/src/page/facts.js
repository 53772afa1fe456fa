// Shows the facts that the image reports about its service: single values, and tables such as that of its servers.

import { byId, element, setText, showList, showTable } from './elements.js';
import { number } from './format.js';

/** Colour alone must not be the sign of a level. */
const PREFIXES = { trouble: 'Trouble: ', warning: 'Warning: ' };

export function showFacts({ facts, tables, findings = [] }) {
  const explained = facts.map((fact, index) => {
    const finding = findings.find(({ name, cause }) => name === fact.name && cause === fact.value);
    const remedy = finding ? `Remedy: ${finding.remedy}` : '';
    return { ...fact, remedy, key: `${index} ${fact.name}` };
  });
  showList(byId('facts'), explained, (fact) => fact.key, createFact, updateFact);
  showList(byId('fact-tables'), tables, (table) => table.title, createTable, updateTable);
}

/**
 * Shows a table whose entries have a `level`. On a phone, a row becomes a few lines in which each cell names its
 * column, so that no figure is off the screen.
 */
export function showLevelTable(frame, columns, entries, keyOf) {
  showTable(frame, columns, entries, keyOf, (row, entry) => {
    row.dataset.level = entry.level;
    columns.forEach((column, index) => {
      row.cells[index].dataset.title = column.title;
    });
  });
}

export function createTableFrame(label) {
  return element('div', { className: 'table levels', role: 'region', ariaLabel: label, tabIndex: 0 });
}

function createFact({ name }) {
  return element('div', {}, element('dt', {}, name), element('dd', {}, element('span'), element('small')));
}

function updateFact(row, { value, remedy, level }) {
  const [text, note] = row.lastChild.children;
  setText(text, (PREFIXES[level] ?? '') + value);
  setText(note, remedy);
  row.lastChild.dataset.level = level;
}

function createTable({ title }) {
  return element('section', {}, element('h2', {}, title), createTableFrame(title), element('p', { className: 'note' }));
}

function updateTable(section, { columns, rows, omitted }) {
  const [, frame, note] = section.children;
  const shownColumns = columns.map((column, index) => ({
    title: column.title,
    isNumber: column.is_number,
    text: (row) => row.cells[index],
  }));
  showLevelTable(frame, shownColumns, rows, (row) => String(rows.indexOf(row)));
  setText(note, omitted > 0 ? `Failing rows are listed first. Rows not shown: ${number(omitted)}.` : '');
}
