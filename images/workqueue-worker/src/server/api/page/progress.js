// Shows how far the stages and submissions are, and which stages are paused.

import { button, byId, element, say, setText, showList } from './elements.js';
import { count, duration, number, roughDuration, time } from './format.js';
import { showItems } from './items.js';
import { change, mayChange, queueTime } from './queue.js';
import { observeSpeed } from './speed.js';

/** A ready item should start at once. After this time, there are too few workers, or none. */
const WAITED_LONG_MS = 30_000;

/** For each stage, the names of all stages whose files reach it, directly or through others. */
const earlierStages = new Map();
/** For each stage: how many items it has left, and how many milliseconds that takes, if this is known. */
const outlooks = new Map();
/** Whether a `join` or `reduce` waits for all dead-lettered items, and so for those of any submission. */
let isBlocked = false;

/** Learns the order of the stages. Each stage stands after those that it needs. */
export function setPipeline({ stages }) {
  earlierStages.clear();
  for (const { name, needs } of stages) {
    const earlier = needs.flatMap((need) => [need.stage, ...(earlierStages.get(need.stage) ?? [])]);
    earlierStages.set(name, [...new Set(earlier)]);
  }
}

export function showStages(stages) {
  outlooks.clear();
  const dead = stages.reduce((sum, stage) => sum + stage.items.dead, 0);
  isBlocked = stages.some((stage) => stage.blocked_by === dead);
  const paused = stages.filter((stage) => stage.paused);
  showList(byId('paused'), paused, (stage) => stage.name, createPaused, updatePaused);
  showList(byId('stages'), stages, (stage) => stage.name, createStage, updateStage);
}

// === Paused stages ===

function createPaused({ name }) {
  const reason = element('span');
  const resume = button('Resume', async () => {
    await change('v1/resume', { stage: name });
    say(`Stage ${name} resumed.`);
  });
  resume.ariaLabel = `Resume stage ${name}`;
  const row = element('li', { className: 'notice' }, reason, ' ', resume);
  row.parts = { reason, resume };
  return row;
}

function updatePaused(row, { name, paused }) {
  setText(row.parts.reason, `Stage ${name} is paused and starts no items: ${paused}`);
  row.parts.resume.disabled = !mayChange();
}

// === Stages ===

function createStage({ name }) {
  const numberButton = (state) => button('', () => showItems({ stage: name, state }));
  const parts = {
    bar: createBar(),
    waiting: numberButton('waiting'),
    running: numberButton('running'),
    done: numberButton('done'),
    failed: numberButton('dead-lettered'),
    timeLeft: element('span', { className: 'time-left' }),
    note: element('p', { className: 'note' }),
  };
  const { bar, waiting, running, done, failed, timeLeft, note } = parts;
  const numbers = element('div', { className: 'numbers' }, waiting, running, done, failed);
  const heading = element('h3', { textContent: name });
  const row = element('li', { className: 'stage' }, heading, bar, numbers, timeLeft, note);
  row.parts = parts;
  return row;
}

function updateStage(row, stage) {
  const { items, name } = stage;
  const waiting = items.held + items.delayed + items.ready;
  const left = waiting + items.leased;
  const finished = items.done + items.dead + items.cancelled;

  const earlier = (earlierStages.get(name) ?? []).map((other) => outlooks.get(other)).filter((it) => it?.left > 0);
  const coming = earlier.reduce((sum, outlook) => sum + outlook.left, 0);

  showBar(row.parts.bar, { done: items.done + items.cancelled, failed: items.dead, left: left + coming });
  showNumber(row.parts.waiting, waiting, 'waiting');
  showNumber(row.parts.running, items.leased, 'running');
  showNumber(row.parts.done, items.done, 'done');
  showNumber(row.parts.failed, items.dead, 'dead-lettered');

  const speed = observeSpeed(`stage ${name}`, finished);
  // A stage cannot end before those that feed it.
  const ms = longest([timeFor(left, speed), ...earlier.map((outlook) => outlook.ms)]);
  outlooks.set(name, { left, ms });
  setText(row.parts.timeLeft, stage.paused ? 'paused' : describeTimeLeft(ms));
  setText(row.parts.note, stageNote(stage, coming));
}

/** Says what the numbers of a stage do not show. */
function stageNote(stage, coming) {
  const { items, paused, waited_ms: waitedMs, progress, unrouted, outdated, removed, blocked_by: blockedBy } = stage;
  const notes = [];
  if (removed) notes.push('This stage was removed from the pipeline. Cancel its items, or submit their files again.');
  if (blockedBy > 0) {
    notes.push(`Waits for ${count(blockedBy, 'dead-lettered item')}. Retry, cancel, or set "on_dead: skip".`);
  }
  if (coming > 0) notes.push(`Still in earlier stages: ${count(coming, 'item')}.`);
  const [postponed] = Object.values(stage.postponed ?? {});
  if (!paused && !postponed && items.ready > 0 && waitedMs > WAITED_LONG_MS) {
    notes.push(`No worker was free for ${duration(waitedMs)}. Are there enough workers?`);
  }
  if (items.delayed > 0) notes.push(`${count(items.delayed, 'item')} will be tried again later.`);
  if (postponed) notes.push(`Postponed: ${postponed}.`);
  if (unrouted > 0) notes.push(`${count(unrouted, 'file')} matched no route.`);
  if (outdated > 0) notes.push(`${count(outdated, 'result')} were made by an earlier version of this stage.`);
  const [running] = Object.values(progress);
  if (running) notes.push(`Running: ${running}`);
  return notes.join(' ');
}

function showNumber(target, value, state) {
  setText(target, `${number(value)} ${state}`);
  target.classList.toggle('none', value === 0);
  target.classList.toggle('bad', state === 'dead-lettered' && value > 0);
}

/** A bar with a part for items that are done, and one for dead-lettered ones. */
function createBar() {
  const done = element('span', { className: 'done' });
  const failed = element('span', { className: 'failed' });
  const left = element('span');
  const bar = element('div', { className: 'bar', role: 'img' }, done, failed, left);
  bar.parts = { done, failed, left };
  return bar;
}

function showBar(bar, numbers) {
  const all = numbers.done + numbers.failed + numbers.left;
  for (const [name, value] of Object.entries(numbers)) bar.parts[name].style.flexGrow = value;
  bar.ariaLabel = `${number(numbers.done)} of ${number(all)} done, ${number(numbers.failed)} dead-lettered`;
}

/** The milliseconds that so many items take, or `NaN` if the speed is not known. */
function timeFor(left, speed) {
  if (left === 0) return 0;
  return speed > 0 ? (left / speed) * 1000 : NaN;
}

/** The longest of these times, or `NaN` if one of them is not known. */
function longest(times) {
  return Math.max(...times);
}

function describeTimeLeft(ms, qualifier = 'about') {
  if (!(ms > 0)) return '';
  const rough = roughDuration(ms);
  return qualifier === 'about' && rough === 'a few seconds' ? `${rough} left` : `${qualifier} ${rough} left`;
}

// === Submissions ===

export function showSubmissions(submissions) {
  const isEmpty = submissions.length === 0;
  setText(byId('submissions-note'), isEmpty ? 'Nothing was submitted yet.' : '');
  const isAlone = submissions.filter((run) => run.left > 0).length === 1;
  const update = (row, run) => updateSubmission(row, run, isAlone);
  showList(byId('submissions'), submissions, (run) => run.name, createSubmission, update);
}

function createSubmission({ name }) {
  const parts = {
    bar: createBar(),
    numbers: element('span'),
    timeLeft: element('span', { className: 'time-left' }),
  };
  const show = button('Show items', () => showItems({ run: name }));
  show.ariaLabel = `Show items of submission ${name}`;
  const heading = element('h3', { textContent: name });
  const numbers = element('div', { className: 'numbers' }, parts.numbers, ' ', show);
  const row = element('li', { className: 'stage' }, heading, parts.bar, numbers, parts.timeLeft);
  row.parts = parts;
  return row;
}

function updateSubmission(row, run, isAlone) {
  const finished = run.done + run.dead + run.cancelled;
  showBar(row.parts.bar, { done: run.done + run.cancelled, failed: run.dead, left: run.left });

  const numbers = [`${number(run.done)} of ${count(finished + run.left, 'item')} done`];
  if (run.dead > 0) numbers.push(`${number(run.dead)} dead-lettered`);
  if (run.cancelled > 0) numbers.push(`${number(run.cancelled)} cancelled`);
  if (run.unrouted > 0) numbers.push(`${number(run.unrouted)} skipped, because no route matched`);
  setText(row.parts.numbers, numbers.join(', '));

  const speed = observeSpeed(`submission ${run.name}`, finished) ?? averageSpeed(run, finished);
  const closed = isBlocked && run.dead > 0 ? 'waits for dead-lettered items' : `ended ${time(run.changed_ms)}`;
  const ended = run.open ? 'more files may come' : closed;
  setText(row.parts.timeLeft, run.left > 0 ? describeSubmissionTime(run, speed, isAlone) : ended);
}

function describeSubmissionTime(run, speed, isAlone) {
  if (outlooks.size === 1) return describeTimeLeft(timeFor(run.left, speed));
  // The only unfinished submission ends with the last stage. Of several ones, the items of later stages are not known.
  if (isAlone) return describeTimeLeft(longest([...outlooks.values()].map((outlook) => outlook.ms)));
  return describeTimeLeft(timeFor(run.left, speed), 'at least');
}

/** The speed since the beginning, for work that is slow or was not observed for long. */
function averageSpeed(run, finished) {
  const seconds = (queueTime() - run.created_ms) / 1000;
  return seconds > 0 ? finished / seconds : undefined;
}
