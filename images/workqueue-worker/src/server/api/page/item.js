// Shows one item: its attempts with their output, its files, and what can be done with it.
// The address of the page has the id of the item, so that people can send each other a link.

import { button, byId, confirm, element, say, setText } from './elements.js';
import { bytes, duration, time } from './format.js';
import { focusItem, showItems, stateName } from './items.js';
import { fileName, itemName } from './names.js';
import { blobPath, change, hasToken, mayChange, read, readFile, Refused, UNAUTHORIZED } from './queue.js';

const UNFINISHED = ['held', 'delayed', 'ready', 'leased'];

const dialog = byId('item');

/** The item that is shown, as the queue described it. */
let shown;

/** Shows the present state of the item that the address of the page names, or no item. */
export async function showItemOfAddress() {
  const id = idInAddress();
  if (id === undefined) {
    dialog.close();
    return;
  }

  let items;
  try {
    ({ items } = await read('v1/items', { ids: id }));
  } catch (error) {
    if (!(error instanceof Refused) || error.status === UNAUTHORIZED) throw error;
    leaveItem();
    say(`The item cannot be shown: ${error.message}`, true);
    return;
  }
  // The user may have closed the item meanwhile.
  if (idInAddress() !== id) return;

  showItem(items[0]);
  if (!dialog.open) {
    dialog.showModal();
    byId('item-name').focus();
  }
}

function idInAddress() {
  const { hash } = window.location;
  return hash.startsWith('#item=') ? decodeURIComponent(hash.slice('#item='.length)) : undefined;
}

function leaveItem() {
  if (idInAddress() !== undefined) window.history.pushState(null, '', '#');
  dialog.close();
}

function showItem(item) {
  const isUnchanged = JSON.stringify(item) === JSON.stringify(shown);
  shown = item;
  byId('item-retry').disabled = !mayChange() || UNFINISHED.includes(item.state);
  byId('item-cancel').disabled = !mayChange() || ['done', 'cancelled'].includes(item.state);
  // A selected text or an opened log must survive.
  if (isUnchanged) return;

  const state = stateName(item.state);
  setText(byId('item-name'), itemName(item));
  setText(byId('item-state'), `${state} in stage ${item.stage}, since ${time(item.changed_ms)}`);
  byId('item-state').dataset.state = state;

  const attempts = (item.attempts ?? []).toReversed();
  const details = [
    item.state === 'done' ? successOf(item) : null,
    ...attempts.map((attempt, index) => describeAttempt(attempt, index === 0)),
    describeFiles('Results', item.outputs ?? [], item.id),
    describeLogs(item),
    describeFiles('Input', item.files, undefined),
    describeItem(item),
  ];
  byId('item-details').replaceChildren(...details.filter(Boolean));
}

// === Attempts ===

function successOf(item) {
  const parts = [`Succeeded at ${time(item.changed_ms)}`];
  if (item.took_ms) parts.push(`after ${duration(item.took_ms)}`);
  const heading = element('h3', { textContent: parts.join(' ') });
  const noResults = item.outputs ? null : 'No results are stored here: they went to the next stages, or there were none. ';
  const facts = element('p', { className: 'note' }, noResults, describeUsage(item.usage));
  return element('section', {}, heading, facts);
}

function describeAttempt(attempt, isLast) {
  const heading = element('h3', { textContent: `Failed at ${time(attempt.at_ms)}: ${attempt.cause}` });
  const took = `The attempt took ${duration(attempt.took_ms)}.`;
  const facts = element('p', { className: 'note', textContent: took }, ' ', describeUsage(attempt.usage));
  const log = attempt.log ? describeLog(attempt.log, isLast) : 'The command printed nothing.';
  return element('section', {}, heading, facts, log);
}

function describeUsage(usage) {
  if (!usage) return null;
  const text = `It used ${duration(usage.cpu_ms)} of CPU time and ${bytes(usage.memory_bytes)} of memory.`;
  return element('span', { className: 'note', textContent: text });
}

function describeLog(text, isOpen) {
  const log = element('pre', { textContent: text, tabIndex: 0, ariaLabel: 'End of the output' });
  return element('details', { open: isOpen }, element('summary', { textContent: 'End of the output' }), log);
}

/** Links to the whole output of the last attempts, which stages with `logs: keep` store. */
function describeLogs(item) {
  if (!item.logs) return null;
  const links = item.logs.map((key, index) => {
    const name = `output-${index + 1}.txt`;
    return element('li', {}, linkToFile(`Full output, attempt ${index + 1}`, blobPath(key), name));
  });
  return element('section', {}, element('h3', { textContent: 'Output' }), element('ul', {}, ...links));
}

// === Files ===

/** Lists files. `itemId` is the item that has made them. */
function describeFiles(title, files, itemId) {
  if (files.length === 0) return null;
  const list = element('ul', {}, ...files.map((file) => element('li', {}, ...describeFile(file, itemId))));
  return element('section', {}, element('h3', { textContent: title }), list);
}

function describeFile(file, itemId) {
  const name = fileName(file.name);
  const size = ` (${bytes(file.size)})`;
  if (file.blob !== undefined) {
    return [linkToFile(name, blobPath(file.blob), name), size];
  }
  if (file.path !== undefined) {
    const path = element('code', { textContent: fileName(file.path) });
    if (itemId === undefined) return [path, size];
    const query = new URLSearchParams({ item: itemId, name: file.name });
    return [linkToFile(name, `v1/results?${query}`, name), size, ' in ', path];
  }
  const text = element('pre', { textContent: file.text, tabIndex: 0, ariaLabel: `Content of ${name}` });
  return [element('details', {}, element('summary', { textContent: name + size }), text)];
}

function linkToFile(text, path, name) {
  const link = element('a', { href: path, download: name.split('/').at(-1), textContent: text });
  link.addEventListener('click', async (event) => {
    if (!hasToken() || link.href.startsWith('blob:')) return;
    // The browser would not send the token.
    event.preventDefault();
    link.href = URL.createObjectURL(await readFile(path));
    link.click();
  });
  return link;
}

// === The item itself ===

function describeItem(item) {
  const facts = {
    Submission: item.run,
    Id: item.id,
    Created: time(item.created_ms),
    Worker: item.worker,
    'Failed attempts': item.failures,
    'Worker crashes': item.crashes,
    'Next attempt': item.state === 'delayed' ? time(item.due_ms) : undefined,
    Metadata: item.meta ? JSON.stringify(item.meta) : undefined,
  };
  const known = Object.entries(facts).filter(([, value]) => value);
  const rows = known.flatMap(([name, value]) => [
    element('dt', { textContent: name }),
    element('dd', { textContent: value }),
  ]);
  const showRelated = button('Show all items that came from this file', () => {
    leaveItem();
    // The ids of these items begin with the id of the submitted one.
    showItems({ name: item.root });
  });
  return element('section', {}, element('h3', { textContent: 'Item' }), element('dl', {}, ...rows), showRelated);
}

// === Actions ===

async function retry() {
  await change('v1/requeue', { ids: [shown.id] });
  say('The item was requeued.');
  await showItemOfAddress();
}

async function cancel() {
  const question = `Cancel ${itemName(shown)}? A running command is stopped.`;
  if (!(await confirm(question, 'Cancel item'))) return;
  await change('v1/cancel', { ids: [shown.id] });
  say('The item was cancelled.');
  await showItemOfAddress();
}

byId('item-retry').addEventListener('click', retry);
byId('item-cancel').addEventListener('click', cancel);
byId('item-close').addEventListener('click', leaveItem);
// The Escape key closes the dialog too. The address changes first, so that a refresh does not open it again.
dialog.addEventListener('cancel', leaveItem);
dialog.addEventListener('close', () => {
  // The browser gives the focus back to the link that has opened the item, but the link may be gone.
  const { activeElement } = document;
  if (activeElement === document.body || dialog.contains(activeElement)) focusItem(shown.id);
});
window.addEventListener('hashchange', showItemOfAddress);
