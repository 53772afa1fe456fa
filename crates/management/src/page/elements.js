// Creates and updates elements of the page. Texts from items are always set as text, never as markup.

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

/** Removes the present message, if there is one. */
let removeMessage = () => {};

/** Says what an action did. Screen readers read it aloud. */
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

/** Asks before something that cannot be undone. */
export function confirm(text, yes) {
  const dialog = byId('question');
  setText(byId('question-text'), text);
  setText(dialog.querySelector('[value=yes]'), yes);
  dialog.returnValue = 'no';
  dialog.showModal();
  return new Promise((resolve) => {
    dialog.addEventListener('close', () => resolve(dialog.returnValue === 'yes'), { once: true });
  });
}
