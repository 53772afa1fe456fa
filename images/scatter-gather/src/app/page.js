// Shows the shards of each route with their replicas, and which shard fails or keeps the others waiting.

import { explain, read } from './ui/api.js';
import { byId, element, setText, showList } from './ui/elements.js';
import { createTableFrame, showLevelTable } from './ui/facts.js';
import { microseconds, number } from './ui/format.js';
import { repeatWhileVisible } from './ui/polling.js';

const REFRESH_MS = 1000;
/** The latency of a shard is the average over this time. */
const AVERAGED_MS = 60_000;
/** A shard is slow if it takes this many times as long as the median shard, and at least `SLOW_MIN_MS` longer. */
const SLOW_FACTOR = 2;
const SLOW_MIN_MS = 10;
const ROWS_MAX = 200;
const LEVELS = ['trouble', 'warning', 'ok'];

const SHARD_COLUMNS = [
  { title: 'Shard', text: (shard) => String(shard.shard) },
  { title: 'State', text: (shard) => shard.state },
  { title: 'Replicas', text: (shard) => shard.replicas.map((replica) => replica.address).join(', ') },
  { title: 'Latency', text: (shard) => latency(shard.ms), isNumber: true },
  { title: 'Responses', text: (shard) => number(shard.answers), isNumber: true },
  { title: 'Timeouts', text: (shard) => number(shard.timeouts), isNumber: true },
  { title: 'Failures', text: (shard) => number(shard.failures), isNumber: true },
  { title: 'Times slowest', text: (shard) => number(shard.last), isNumber: true },
];

const REPLICA_COLUMNS = [
  { title: 'Replica', text: (replica) => replica.address },
  { title: 'State', text: (replica) => (replica.rests ? 'circuit open' : 'in use') },
  { title: 'Shard', text: (replica) => String(replica.shard), isNumber: true },
  { title: 'Latency', text: (replica) => latency(replica.ms || null), isNumber: true },
  { title: 'In flight', text: (replica) => number(replica.in_flight), isNumber: true },
  { title: 'Responses', text: (replica) => number(replica.answers), isNumber: true },
  { title: 'Failures', text: (replica) => number(replica.failures), isNumber: true },
];

let isHostShown = false;

async function refresh() {
  try {
    const { routes } = await read('shards');
    showList(byId('routes'), routes, (route) => route.path, createRoute, updateRoute);
    showConnection('Updated every second', true);
    if (!isHostShown) await showHost();
  } catch (error) {
    const advice = error.status === 401 ? ' Reload the page to enter a new one.' : '';
    showConnection(explain('Updating', error) + advice, false);
  }
}

async function showHost() {
  const { host } = await read('info');
  setText(byId('host'), `on ${host}`);
  document.title = `${host} · scatter-gather: shards`;
  isHostShown = true;
}

function showConnection(text, isConnected) {
  setText(byId('connection'), text);
  document.body.classList.toggle('unreachable', !isConnected);
}

function createRoute({ path }) {
  const parts = {
    figures: element('ul', { className: 'plain figures' }),
    shards: createTableFrame(`Shards of ${path}`),
    replicas: createTableFrame(`Replicas of ${path}`),
    note: element('p', { className: 'note' }),
  };
  const section = element('section', {}, element('h2', {}, `Route ${path}`), ...Object.values(parts));
  return Object.assign(section, { parts, readings: [] });
}

function updateRoute({ parts, readings }, route) {
  showList(parts.figures, figuresOf(route), (figure) => figure.name, createFigure, updateFigure);

  const shards = judge(withLatencies(route.shards, readings));
  showLevelTable(parts.shards, SHARD_COLUMNS, mostUrgent(shards), (shard) => String(shard.shard));

  // The figures of a shard's only replica would repeat those of the shard.
  const replicated = shards.filter((shard) => shard.replicas.length > 1);
  const replicas = replicated.flatMap(({ shard, replicas: all }) =>
    all.map((replica, index) => ({ ...replica, shard, index, level: replica.rests ? 'trouble' : 'ok' })));
  showLevelTable(parts.replicas, REPLICA_COLUMNS, mostUrgent(replicas), ({ shard, index }) => `${shard} ${index}`);

  const isCut = Math.max(shards.length, replicas.length) > ROWS_MAX;
  setText(parts.note, isCut ? `Tables show at most ${ROWS_MAX} rows, with problems first.` : '');
}

function figuresOf({ answered, degraded, failed, merge_failed: mergeFailed, leaf_ms: leafMs, hedges }) {
  return [
    { name: 'complete', value: number(answered) },
    { name: 'degraded', value: number(degraded), level: degraded > 0 ? 'warning' : 'ok' },
    { name: 'failed', value: number(failed), level: failed > 0 ? 'trouble' : 'ok' },
    { name: 'failed merges', value: number(mergeFailed), level: mergeFailed > 0 ? 'trouble' : 'ok' },
    { name: 'median', value: latency(leafMs.p50) },
    { name: '99th percentile', value: latency(leafMs.p99) },
    { name: 'hedges won', value: `${number(hedges.won)} of ${number(hedges.won + hedges.lost)}` },
  ];
}

function createFigure({ name }) {
  return element('li', { className: 'card' }, element('strong'), ` ${name}`);
}

function updateFigure(card, { value, level = 'ok' }) {
  setText(card.firstChild, value);
  card.dataset.level = level;
}

/** Adds `ms` to each shard: its average latency in the last minute or, without responses in that time, since the start. */
function withLatencies(shards, readings) {
  const now = performance.now();
  readings.push({ now, totals: shards.map(({ answers, took_ms: tookMs }) => ({ answers, tookMs })) });
  while (now - readings[0].now > AVERAGED_MS) readings.shift();

  return shards.map((shard, index) => {
    const oldest = readings[0].totals[index];
    const hasRecentResponses = oldest !== undefined && shard.answers > oldest.answers;
    const since = hasRecentResponses ? oldest : { answers: 0, tookMs: 0 };
    const responses = shard.answers - since.answers;
    return { ...shard, ms: responses > 0 ? (shard.took_ms - since.tookMs) / responses : null };
  });
}

/** Adds `level` and `state` to each shard. */
function judge(shards) {
  const latencies = shards.map((shard) => shard.ms).filter((ms) => ms !== null);
  latencies.sort((first, second) => first - second);
  const medianMs = latencies[Math.floor((latencies.length - 1) / 2)];
  const slowMs = Math.max(medianMs * SLOW_FACTOR, medianMs + SLOW_MIN_MS);
  return shards.map((shard) => ({ ...shard, ...healthOf(shard, slowMs) }));
}

function healthOf(shard, slowMs) {
  if (shard.replicas.length === 0) return { level: 'trouble', state: 'has no known address' };
  if (shard.recent_miss) return { level: shard.recent_miss_level, state: `${shard.recent_miss} in the last minute` };
  if (shard.replicas.some((replica) => replica.rests)) return { level: 'warning', state: 'a replica is failing' };
  if (shard.answers === 0) return { level: 'warning', state: 'no response yet' };
  if (!shard.confirmed) return { level: 'warning', state: 'no response since a failure' };
  if (shard.ms > slowMs) return { level: 'warning', state: 'slow' };
  return { level: 'ok', state: 'responding' };
}

function mostUrgent(rows) {
  return LEVELS.flatMap((level) => rows.filter((row) => row.level === level)).slice(0, ROWS_MAX);
}

function latency(ms) {
  return typeof ms === 'number' ? microseconds(ms * 1000) : '–';
}

repeatWhileVisible(REFRESH_MS, refresh);
