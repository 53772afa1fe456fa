// The buttons that pause and drain the process, and that change its log level.

import { change, explain } from './api.js';
import { byId, confirm, say, setText } from './elements.js';
import { duration } from './format.js';
import { sentence } from './status.js';

const USUAL_PAUSE = 'a paused process starts no new work, but keeps its ports open';
const USUAL_DRAIN = 'a drained process reports that it is not ready, finishes its work and accepts no more';

/** The button that undoes each action. It gets the focus if the action's button has the focus when it is disabled. */
const OPPOSITES = { pause: 'resume', resume: 'pause', drain: 'undrain', undrain: 'drain', 'reset-level': 'set-level' };

/** Connects the buttons. `refresh` shows the status after an action. */
export function startActions(refresh) {
  const act = async (name, sending, success) => {
    try {
      await sending;
      say(success);
    } catch (error) {
      say(explain(name, error), true);
    }
    await refresh();
  };

  byId('pause').onclick = async () => {
    const question = `Pause ${chosenText('pause-time')}? ${byId('pause-note').textContent}`;
    if (byId('pause').classList.contains('danger') && !(await confirm(question, 'Pause'))) return;
    const sending = change('POST', 'lifecycle/pause', { for: byId('pause-time').value });
    act('Pausing', sending, `The process is paused ${chosenText('pause-time')}.`);
  };
  byId('resume').onclick = () => {
    act('Resuming', change('POST', 'lifecycle/resume'), 'The pause has ended.');
  };
  byId('drain').onclick = async () => {
    if (!(await confirm(`Drain this process? ${byId('drain-note').textContent}`, 'Drain'))) return;
    act('Draining', change('POST', 'lifecycle/drain'), 'The drain has begun.');
  };
  byId('undrain').onclick = () => {
    act('Undraining', change('POST', 'lifecycle/undrain'), 'The drain has ended.');
  };
  byId('set-level').onclick = () => {
    const filter = byId('level').value;
    const sending = change('PUT', 'log-level', { filter, for: byId('level-time').value });
    act('Setting the log level', sending, `The log level is ${filter} ${chosenText('level-time')}.`);
  };
  byId('reset-level').onclick = () => {
    act('Resetting the log level', change('DELETE', 'log-level'), 'The configured log level is in use again.');
  };
}

/** Enables the controls that the token and the state allow. Without a status, all are disabled. */
export function offerActions(status) {
  const mayChange = status !== null && status.scope !== 'read';
  const state = mayChange && !status.lifecycle.exiting ? status.lifecycle.state : null;
  const level = status?.log_level;
  const focused = document.activeElement;

  enable(['pause', 'pause-time'], state === 'running' || state === 'paused');
  enable(['resume'], state === 'paused');
  enable(['drain'], state !== null && state !== 'draining');
  enable(['undrain'], state === 'draining');
  enable(['set-level', 'level', 'level-time'], mayChange);
  enable(['reset-level'], mayChange && (level.filter !== level.configured || level.expires_in !== null));
  if (focused?.disabled && focused.id in OPPOSITES) byId(OPPOSITES[focused.id]).focus();

  if (status === null) return;
  byId('read-only').hidden = mayChange;
  setText(byId('level-note'), describeLevel(level));
  describeEffects(status.lifecycle);
}

/**
 * A pause with an effect of its own also stops the work under way, so its button is red and requires a confirmation.
 * A drain with an effect of its own refuses no work, so its button is not red.
 */
function describeEffects({ pause_effect: pauseEffect, drain_effect: drainEffect }) {
  setText(byId('pause'), pauseEffect ? 'Pause…' : 'Pause');
  byId('pause').classList.toggle('danger', Boolean(pauseEffect));
  byId('drain').classList.toggle('danger', !drainEffect);
  setText(byId('pause-note'), sentence(pauseEffect ?? USUAL_PAUSE));
  setText(byId('drain-note'), sentence(drainEffect ?? USUAL_DRAIN));
}

function enable(ids, isEnabled) {
  for (const id of ids) byId(id).disabled = !isEnabled;
}

function describeLevel({ filter, configured, expires_in: expiresIn }) {
  const present = `The log level is ${filter}.`;
  // The process always gives this time in seconds, such as `599.8s`.
  if (expiresIn !== null) return `${present} It returns to ${configured} in ${duration(parseFloat(expiresIn) * 1000)}.`;
  return filter === configured ? present : `${present} The configured level is ${configured}.`;
}

function chosenText(selectId) {
  return byId(selectId).selectedOptions[0].textContent;
}
