// Adds sections that the reader can open, and keeps them up to date. A closed section causes no requests.

import { explain, read } from './api.js';
import { byId, element, setText } from './elements.js';
import { repeatWhileVisible } from './polling.js';

const REFRESH_MS = 2000;

/** Adds a section with the elements of `content`. While it is open, reads `path` and passes each response to `show`. */
export function addSection({ id, title, content, path, show, pauseMs = REFRESH_MS }) {
  const summary = element('summary', {}, element('h2', {}, title));
  const failure = element('p', { className: 'failure' });
  failure.setAttribute('role', 'alert');
  const section = element('details', { id }, summary, failure, ...content);
  // The configuration is the longest section, so it stays at the end.
  byId('content').insertBefore(section, byId('config'));

  const refresh = async () => {
    if (!section.open) return;
    try {
      show(await read(path));
      setText(failure, '');
    } catch (error) {
      setText(failure, explain('Updating this section', error));
    }
  };
  section.addEventListener('toggle', refresh);
  repeatWhileVisible(pauseMs, refresh);
}

/** An empty frame for `showTable`. Screen readers announce it with `label`. */
export function tableFrame(id, label) {
  const frame = element('div', { id, className: 'table', tabIndex: 0, hidden: true });
  frame.setAttribute('role', 'region');
  frame.setAttribute('aria-label', label);
  return frame;
}
