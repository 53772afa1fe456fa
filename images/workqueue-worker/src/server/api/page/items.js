// Finds items by name, state, stage, submission or cause.

import { byId, element, setText, showList } from './elements.js';
import { count, time } from './format.js';
import { itemName } from './names.js';
import { read } from './queue.js';

const ITEMS_PER_PAGE = 20;
/** A search that took more requests than this is not repeated by itself. */
const CHEAP_REQUESTS = 4;

/** The states of the queue, by the names that the page uses. */
const STATES = {
  waiting: ['ready', 'delayed', 'held'],
  running: ['leased'],
  done: ['done'],
  'dead-lettered': ['dead'],
  cancelled: ['cancelled'],
  '': [undefined],
};

const form = byId('search');

/** The conditions of the search: `name`, `state`, `stage`, `run` and `cause`. */
let filter = {};
/** A search that has not begun. */
const NOTHING = { items: [], next: { state: 0, after: undefined }, requests: 0 };
/** Items that were found, where the search continues, and how many requests it took. */
let found = NOTHING;
/** Counts searches, so that a slow one cannot replace the results of a later one. */
let searches = 0;
/** Searches that are not finished. A refresh must not end them. */
let unfinishedSearches = 0;

/** The name of a state as people read it. */
export function stateName(state) {
  return Object.keys(STATES).find((name) => STATES[name].includes(state)) ?? state;
}

/** Shows the items that fit, and goes there. */
export async function showItems(wanted) {
  filter = wanted;
  form.elements.name.value = wanted.name ?? '';
  form.elements.state.value = wanted.state ?? '';
  form.elements.stage.value = wanted.stage ?? '';
  byId('items-heading').focus();
  byId('items-heading').scrollIntoView();
  await search();
  // A user who asks for the only item with a cause wants to read its log.
  const [only, second] = found.items;
  if (wanted.cause && only && !second) window.location.hash = addressOf(only);
}

/** Moves the focus to an item of the list, or to the list if the item is not there. */
export function focusItem(id) {
  const row = [...byId('items').children].find((it) => it.dataset.key === id);
  const target = row?.querySelector('a') ?? byId('items-heading');
  target.focus({ preventScroll: true });
}

function addressOf(item) {
  return `#item=${encodeURIComponent(item.id)}`;
}

/** Offers these stages in the form. */
export function offerStages(stages) {
  const select = form.elements.stage;
  const names = stages.map((stage) => stage.name);
  const offered = [...select.options].slice(1).map((option) => option.value);
  if (names.join('\n') === offered.join('\n')) return;

  const chosen = select.value;
  const options = names.map((name) => element('option', { value: name, textContent: name }));
  select.replaceChildren(select.options[0], ...options);
  select.value = names.includes(chosen) ? chosen : '';
}

/** Repeats the search, so that the list shows the present states. */
export async function refreshItems() {
  const isFirstPage = found.items.length <= ITEMS_PER_PAGE;
  const isCheap = found.requests <= CHEAP_REQUESTS;
  if (isFirstPage && isCheap && unfinishedSearches === 0) await findFrom(NOTHING);
}

async function search() {
  show(NOTHING, 'Searching…');
  await findFrom(NOTHING);
}

async function showMore() {
  const firstNew = found.items.length;
  await findFrom(found);
  byId('items').children[firstNew]?.querySelector('a').focus();
}

/** Shows these items and the next ones, unless another search has begun meanwhile. */
async function findFrom(start) {
  searches += 1;
  const thisSearch = searches;
  unfinishedSearches += 1;
  try {
    const result = await findMore(start, thisSearch);
    if (thisSearch !== searches) return;
    found = result;
    show(found);
  } finally {
    unfinishedSearches -= 1;
  }
}

/** Adds the next items to those that were found. The queue looks at some items with each request. */
async function findMore({ items, next, requests }, thisSearch) {
  const { name, stage, run, cause } = filter;
  const states = STATES[filter.state ?? ''];
  const wanted = items.length + ITEMS_PER_PAGE;
  items = [...items];
  while (next && items.length < wanted && thisSearch === searches) {
    const limit = wanted - items.length;
    const state = states[next.state];
    const query = { name, stage, run, cause, state, limit, brief: true, after: next.after };
    const page = await read('v1/items', query);
    requests += 1;
    items.push(...page.items);
    if (page.next) {
      next = { state: next.state, after: page.next };
    } else {
      next = next.state + 1 < states.length ? { state: next.state + 1, after: undefined } : undefined;
    }
    if (requests > CHEAP_REQUESTS) show({ items, next }, `Searching… ${count(items.length, 'item')} found so far.`);
  }
  return { items, next, requests };
}

function show({ items, next }, note) {
  const found = next ? `The first ${count(items.length, 'item')}:` : `${count(items.length, 'item')} found.`;
  setText(byId('items-note'), note ?? found);
  byId('more').hidden = !next || note !== undefined;

  const { run, cause } = filter;
  const chosen = [run && `of submission ${run}`, cause && `with the cause “${cause}”`];
  byId('chosen').hidden = !run && !cause;
  setText(byId('chosen').querySelector('span'), `Only items ${chosen.filter(Boolean).join(' ')}.`);

  showList(byId('items'), items, (item) => item.id, createRow, updateRow);
}

function createRow(item) {
  const parts = {
    link: element('a', { href: addressOf(item), textContent: itemName(item) }),
    state: element('span', { className: 'state' }),
    note: element('span', { className: 'note' }),
  };
  const row = element('li', { className: 'item' }, parts.link, parts.state, parts.note);
  row.parts = parts;
  return row;
}

function updateRow(row, item) {
  const state = stateName(item.state);
  setText(row.parts.state, state);
  row.parts.state.dataset.state = state;
  const cause = ['dead', 'delayed', 'ready'].includes(item.state) ? (item.attempts?.at(-1)?.cause ?? '') : '';
  setText(row.parts.note, [item.stage, time(item.changed_ms), cause].filter(Boolean).join(' · '));
}

form.addEventListener('submit', (event) => {
  event.preventDefault();
  const { name, state, stage } = form.elements;
  filter = { ...filter, name: name.value.trim(), state: state.value, stage: stage.value };
  search();
});
byId('chosen').querySelector('button').addEventListener('click', () => {
  filter = { ...filter, run: undefined, cause: undefined };
  form.elements.name.focus();
  search();
});
byId('more').addEventListener('click', showMore);
