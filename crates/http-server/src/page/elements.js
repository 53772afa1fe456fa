// Creates and updates elements of a page. Texts from the server are always set as text, never as markup.

/** Creates an element with these properties and children. Children that are `null` are left out. */
export function element(tag, properties = {}, ...children) {
  const created = Object.assign(document.createElement(tag), properties);
  created.append(...children.filter((child) => child !== null));
  return created;
}

export function button(text, onclick, properties = {}) {
  return element('button', { type: 'button', textContent: text, onclick, ...properties });
}

export function byId(id) {
  return document.getElementById(id);
}

/** Changes a text only if it is another one, so that a selection in the text survives. */
export function setText(target, text) {
  if (target.textContent !== text) target.textContent = text;
}

/**
 * Shows one child for each entry. `create` makes a child, and `update` shows the present values in it.
 * Children stay as long as their entry does, and the focus stays where it is.
 */
export function showList(list, entries, keyOf, create, update) {
  const focused = document.activeElement;
  const hadFocus = list.contains(focused);
  const existing = new Map([...list.children].map((child) => [child.dataset.key, child]));

  const keys = new Set(entries.map(keyOf));
  for (const [key, child] of existing) {
    if (!keys.has(key)) child.remove();
  }
  let next = list.firstElementChild;
  for (const entry of entries) {
    const key = keyOf(entry);
    let child = existing.get(key);
    if (!child) {
      child = create(entry);
      child.dataset.key = key;
    }
    update(child, entry);
    if (child === next) {
      next = next.nextElementSibling;
    } else {
      list.insertBefore(child, next);
    }
  }

  if (hadFocus && document.activeElement !== focused) {
    const isStillShown = list.contains(focused) && !focused.hidden && !focused.disabled;
    const heading = list.closest('section')?.querySelector('h2');
    const target = isStillShown ? focused : heading;
    target?.focus({ preventScroll: true });
  }
}

/**
 * Shows a table in `frame`, with a row for each entry. A column has a `title`, a function `text` that gives the text of
 * an entry's cell, and `isNumber` if it is aligned to the right. `mark` may change the row of an entry further.
 */
export function showTable(frame, columns, entries, keyOf, mark = () => {}) {
  const cell = (tag, column) => element(tag, { className: column.isNumber ? 'number' : '' });
  if (!frame.firstElementChild) {
    const headings = columns.map((column) => Object.assign(cell('th', column), { textContent: column.title }));
    frame.append(element('table', {}, element('thead', {}, element('tr', {}, ...headings)), element('tbody')));
  }
  const create = () => element('tr', {}, ...columns.map((column) => cell('td', column)));
  const update = (row, entry) => {
    columns.forEach((column, index) => setText(row.cells[index], column.text(entry)));
    mark(row, entry);
  };
  showList(frame.querySelector('tbody'), entries, keyOf, create, update);
  frame.hidden = entries.length === 0;
}

/** Removes the present message, if there is one. */
let removeMessage = () => {};

/** Shows the result of an action. Screen readers read it aloud. */
export function say(text, isError = false) {
  removeMessage();
  // In front of an open dialog, only what is inside of it can be seen.
  const message = document.querySelector('dialog[open] .message') ?? byId('message');
  setText(message, text);
  message.classList.toggle('error', isError);

  const timer = setTimeout(() => removeMessage(), isError ? 15_000 : 6_000);
  removeMessage = () => {
    clearTimeout(timer);
    setText(message, '');
  };
}

/** Requests a confirmation of an action with serious effects. The page must have the dialog `#question`. */
export function confirm(text, yes) {
  const dialog = byId('question');
  setText(byId('question-text'), text);
  setText(dialog.querySelector('[value=yes]'), yes);
  dialog.returnValue = 'no';
  dialog.showModal();
  return new Promise((resolve) => {
    // The browser delays this event, so the one for the previous question can arrive while this one is open.
    dialog.onclose = () => {
      if (!dialog.open) resolve(dialog.returnValue === 'yes');
    };
  });
}
