// Shows the shards of each route with their replicas, and which shard keeps the others waiting.

import { explain, read } from './ui/api.js';
import { byId, element, setText, showList, showTable } from './ui/elements.js';
import { count, microseconds, number } from './ui/format.js';
import { repeatWhileVisible } from './ui/polling.js';

const REFRESH_MS = 1000;

/** A row is a replica. Only the first row of a shard shows the figures of the whole shard. */
const COLUMNS = [
  { title: 'Shard', text: ({ shard, isFirst }) => (isFirst ? String(shard.shard) : '') },
  { title: 'Replica', text: ({ replica }) => (replica.rests ? `${replica.address} (rests)` : replica.address) },
  { title: 'Calls in progress', text: ({ replica }) => number(replica.in_flight), isNumber: true },
  { title: 'Average latency', text: ({ replica }) => latency(replica.ms), isNumber: true },
  { title: 'Answers', text: ({ replica }) => number(replica.answers), isNumber: true },
  { title: 'Failures', text: ({ replica }) => number(replica.failures), isNumber: true },
  { title: 'Last shard to answer', text: ({ shard, isFirst }) => (isFirst ? describeLast(shard) : '') },
];

/** For the section of each route: how often each shard had been the last to answer at the previous update. */
const previousLast = new WeakMap();

async function refresh() {
  try {
    const { routes } = await read('shards');
    showList(byId('routes'), routes, (route) => route.path, createRoute, updateRoute);
    showConnection('Updated every second', true);
  } catch (error) {
    const advice = error.status === 401 ? ' Reload the page to enter a new one.' : '';
    showConnection(explain('Updating', error) + advice, false);
  }
}

function showConnection(text, isConnected) {
  setText(byId('connection'), text);
  document.body.classList.toggle('unreachable', !isConnected);
}

function createRoute({ path }) {
  const table = element('div', { className: 'table', role: 'region', ariaLabel: `Shards of ${path}`, tabIndex: 0 });
  return element('section', {}, element('h2', {}, `Route ${path}`), element('p'), element('p'), element('p'), table);
}

function updateRoute(section, route) {
  const [, requests, latencies, hedges, table] = section.children;
  setText(requests, `Requests: ${number(route.answered)} answered by all shards, ` +
    `${number(route.degraded)} answered with something missing, ${number(route.failed)} failed.`);
  setText(latencies, `Latency of calls to leaves: median ${latency(route.leaf_ms.p50)}, ` +
    `99th percentile ${latency(route.leaf_ms.p99)}.`);
  setText(hedges, 'Second calls to another replica while the first call was late (hedges): ' +
    `${number(route.hedges.won)} faster than the first call, ${number(route.hedges.lost)} slower.`);

  const slowest = slowestShards(route.shards, previousLast.get(section));
  previousLast.set(section, new Map(route.shards.map((shard) => [shard.shard, shard.last])));

  const rows = route.shards.flatMap((shard) =>
    shard.replicas.map((replica, index) => ({ shard, replica, index, isFirst: index === 0 })));
  const mark = (row, { shard, replica }) => {
    row.classList.toggle('highlighted', slowest.includes(shard));
    row.cells[1].classList.toggle('failing', replica.rests);
  };
  showTable(table, COLUMNS, rows, ({ shard, index }) => `${shard.shard} ${index}`, mark);
}

/** The shards that were most often the last to answer since the previous update. */
function slowestShards(shards, previous) {
  const increase = (shard) => shard.last - (previous?.get(shard.shard) ?? shard.last);
  const highest = Math.max(1, ...shards.map(increase));
  return shards.filter((shard) => increase(shard) === highest);
}

function describeLast({ last, excess_ms: excessMs }) {
  if (last === 0) return 'never';
  return `${count(last, 'time')}, on average ${latency(excessMs / last)} after the median shard`;
}

function latency(ms) {
  return typeof ms === 'number' ? microseconds(ms * 1000) : 'not known yet';
}

repeatWhileVisible(REFRESH_MS, refresh);
