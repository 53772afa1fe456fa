// Lists the dead-letter queue by cause, and retries or cancels all items with the same cause.

import { button, byId, confirm, element, say, setText, showList } from './elements.js';
import { count, number, time } from './format.js';
import { showItems } from './items.js';
import { changeMany, mayChange } from './queue.js';

let nextId = 1;

export function showFailures({ causes, counted, dead }) {
  setText(byId('failures-note'), note(causes, counted, dead));
  const keyOf = (cause) => `${cause.stage} ${cause.cause}`;
  showList(byId('failures'), inStableOrder(causes, keyOf), keyOf, createCause, updateCause);
}

function note(causes, counted, dead) {
  if (dead === 0) return 'The dead-letter queue is empty.';
  if (counted < dead) return `Reading the causes: ${number(counted)} of ${count(dead, 'dead-lettered item')}…`;
  const listed = causes.reduce((sum, cause) => sum + cause.items, 0);
  if (listed < dead) return `${count(dead - listed, 'item')} with rarer causes are not in this list.`;
  return '';
}

/** Leaves causes where they are, so that a button does not move away while a user clicks on it. */
function inStableOrder(causes, keyOf) {
  const shown = [...byId('failures').children].map((row) => row.dataset.key);
  const place = (cause) => {
    const index = shown.indexOf(keyOf(cause));
    return index < 0 ? shown.length : index;
  };
  return causes.toSorted((one, other) => place(one) - place(other));
}

function createCause({ stage, cause }) {
  const id = `cause-${nextId++}`;
  const choice = { stage, cause, state: 'dead' };
  const parts = {
    items: element('strong'),
    times: element('p', { className: 'note' }),
    show: button('Show items', () => showItems({ stage, cause, state: 'dead-lettered' })),
    retry: button('', () => changeCause('v1/requeue', choice, row.items, 'Retried')),
    cancel: button('', () => cancelCause(choice, row.items)),
  };
  const text = element('p', { id }, parts.items, ` in stage ${stage}: `, element('code', { textContent: cause }));
  const buttons = [parts.show, parts.retry, parts.cancel];
  for (const each of buttons) each.setAttribute('aria-describedby', id);

  const row = element('li', {}, text, parts.times, element('p', { className: 'actions' }, ...buttons));
  row.parts = parts;
  return row;
}

function updateCause(row, { items, first_ms: first, last_ms: last }) {
  row.items = items;
  setText(row.parts.items, count(items, 'item'));
  const times = items === 1 ? `Dead-lettered ${time(last)}` : `Dead-lettered between ${time(first)} and ${time(last)}`;
  setText(row.parts.times, times);
  setText(row.parts.show, items === 1 ? 'Show item' : 'Show items');
  setText(row.parts.retry, items === 1 ? 'Retry' : 'Retry all');
  setText(row.parts.cancel, items === 1 ? 'Cancel' : 'Cancel all');
  row.parts.retry.disabled = !mayChange();
  row.parts.cancel.disabled = !mayChange();
}

async function cancelCause(choice, items) {
  const question = `Cancel ${count(items, 'dead-lettered item')} in stage ${choice.stage}? Cancelled items are removed after the retention period.`;
  if (await confirm(question, 'Cancel items')) {
    await changeCause('v1/cancel', choice, items, 'Cancelled');
  }
}

async function changeCause(path, choice, items, done) {
  await changeMany(path, choice, items, (changed) => say(`${done} ${count(changed, 'item')}.`));
}
