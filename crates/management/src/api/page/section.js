// Keeps a section that the reader can open up to date. A closed section causes no requests.

import { explain, read } from './api.js';
import { byId, setText } from './elements.js';
import { repeatWhileVisible } from './polling.js';

/** Reads `path` while the `details` element with this id is open, and passes each answer to `show`. */
export function refreshWhileOpen(id, path, pauseMs, show) {
  const section = byId(id);
  const failure = section.querySelector('.failure');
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
