// Shows whether the values on the page are current, and why not.

import { explain, Unreachable } from './api.js';
import { button, byId, element, setText } from './elements.js';
import { time } from './format.js';

let lastResponseAt = null;

export function showConnected() {
  lastResponseAt = Date.now();
  document.body.classList.remove('unreachable');
  setText(byId('connection'), `Updated at ${time(lastResponseAt)}`);
  byId('trouble').replaceChildren();
  byId('content').hidden = false;
}

export function showDisconnected(error) {
  document.body.classList.add('unreachable');
  setText(byId('connection'), lastResponseAt ? `Last update at ${time(lastResponseAt)}` : 'Not connected');

  if (error.status === 401) {
    const reload = button('Reload', () => location.reload());
    showTrouble('Your token is no longer valid. Reload the page to enter a new one.', reload);
  } else if (error instanceof Unreachable) {
    showTrouble('The process is not responding. It may have exited, or the network may be down. This page keeps trying.');
  } else {
    showTrouble(explain('Reading the status', error));
  }
}

function showTrouble(text, remedy = null) {
  // A screen reader would read the same notice again each time that it is replaced.
  if (byId('trouble').querySelector('p')?.textContent === text) return;
  byId('trouble').replaceChildren(element('div', { className: 'notice error' }, element('p', {}, text), remedy));
}
