// Shows the name, the state and the health of the process.

import { byId, element, setText, showList } from './elements.js';
import { showFacts } from './facts.js';
import { duration, number, time } from './format.js';

const STATES = {
  starting: { name: 'Starting', tone: 'caution', note: 'The process is not ready yet.' },
  running: { name: 'Running', tone: 'good', note: 'The process is accepting work.' },
  paused: { name: 'Paused', tone: 'caution', note: 'The process starts no new work.' },
  draining: { name: 'Draining', tone: 'caution', note: 'The process is finishing in-flight work and rejects new work.' },
  saving: { name: 'Saving', tone: 'caution', note: 'The process is saving its state.' },
  stopped: { name: 'Stopped', tone: 'bad', note: 'The process has finished its shutdown.' },
  failed: { name: 'Failed', tone: 'bad', note: 'A part of the process has failed. The log says which one.' },
};

/** Distinguishes the browser tabs of several processes. */
let tabName = 'Management';

export function showStatus(status) {
  const { info, service, lifecycle, live, ready } = status;
  setText(byId('subject'), service.subject && `${service.subject} · `);
  setText(byId('image'), info.image);
  setText(byId('host'), `on ${info.host}`);
  setText(byId('version'), info.version);
  setText(byId('about'), info.about);

  const state = stateOf(status);
  tabName = `${info.host} · ${service.subject || info.image}`;
  document.title = `${tabName}: ${state.name}`;
  showResult(byId('state'), state.name, state.tone);
  setText(byId('state-note'), state.note + nextChange(lifecycle));
  showFacts(service);

  showProbe(byId('live'), live);
  showProbe(byId('ready'), ready);
  setText(byId('in-flight'), number(lifecycle.in_flight));
  setText(byId('started'), `${time(Date.parse(info.started))} (${duration(Math.max(1, info.uptime_s) * 1000)} ago)`);

  const checks = Object.entries(ready.checks);
  byId('checks-heading').hidden = checks.length === 0;
  showList(byId('checks'), checks, ([name]) => name, createCheck, updateCheck);
}

export function showUnknownState() {
  showResult(byId('state'), 'Unknown', 'bad');
  setText(byId('state-note'), 'The values below are those of the last update.');
  document.title = `${tabName}: Unknown`;
}

/** A running process with bad health must not look as if all were well. */
function stateOf({ service, lifecycle, live, ready }) {
  const state = STATES[lifecycle.state];
  if (lifecycle.state === 'paused' && lifecycle.pause_effect) return { ...state, note: sentence(lifecycle.pause_effect) };
  const isOnlyDraining = lifecycle.state === 'draining' && !lifecycle.exiting;
  if (isOnlyDraining && lifecycle.drain_effect) return { ...state, note: sentence(lifecycle.drain_effect) };
  if (lifecycle.state !== 'running') return service.level === 'trouble' ? { ...state, tone: 'bad' } : state;
  if (live.status === 'fail') return { name: 'Running, but stuck', tone: 'bad', note: 'The thread stacks show where.' };
  if (ready.status === 'fail') return { name: 'Running, but not ready', tone: 'bad', note: 'Load balancers send no work to the process.' };
  if (service.level === 'trouble') return { name: 'Running, with failures', tone: 'bad', note: 'The process accepts work, but the service has failures.' };
  if (service.level === 'warning') return { name: 'Running, with a warning', tone: 'caution', note: state.note };
  const hasFailingCheck = Object.values(ready.checks).some((check) => check.status === 'fail');
  if (hasFailingCheck) return { ...state, tone: 'caution', note: 'The process accepts work, but a health check fails.' };
  return state;
}

/** Makes a sentence of a text that the process also writes to its log. */
export function sentence(text) {
  return `${text[0].toUpperCase()}${text.slice(1)}.`;
}

function nextChange({ resumes_in_s: resumesIn, ends_within_s: endsWithin }) {
  if (endsWithin !== null) return ` It exits within ${duration(endsWithin * 1000)}.`;
  if (resumesIn !== null) return ` It resumes by itself in ${duration(resumesIn * 1000)}.`;
  return '';
}

function showProbe(target, { status, errors }) {
  if (status !== 'fail') showResult(target, 'yes', 'good');
  else showResult(target, errors.length > 0 ? `no: ${errors.join('; ')}` : 'no', 'bad');
}

function createCheck([name]) {
  return element('li', {}, element('span', {}, name), element('span'));
}

function updateCheck(row, [, check]) {
  const result = row.lastChild;
  if (check.status === 'pass') showResult(result, 'passes', 'good');
  else if (check.status !== 'fail') showResult(result, 'has no result yet', 'caution');
  else if (check.critical) showResult(result, `fails: ${check.error}`, 'bad');
  else showResult(result, `fails (not critical): ${check.error}`, 'caution');
}

function showResult(target, text, tone) {
  setText(target, text);
  target.dataset.tone = tone;
}
