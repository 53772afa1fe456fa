// Draws small charts of the metrics that the image has chosen. The values are collected while the page is visible.

import { explain, read } from './api.js';
import { byId, element, setText, showList } from './elements.js';
import { bytes, duration, number } from './format.js';
import { readSums } from './metrics.js';

/** The longest time that a chart shows. */
const WINDOW_MS = 120_000;
/** The shortest time that a chart shows. It grows from here, so that the first readings fill the width. */
const WINDOW_MIN_MS = 4000;
/** Readings that are further apart are not connected, because nothing is known about the time between them. */
const GAP_MS = 10_000;
/** Readings that are closer together would give a wrong rate. */
const GAP_MIN_MS = 400;
/** Width and height of a chart in its own coordinates. The style stretches it. */
const SIZE = 100;
/** The top of a chart is at least this value. Otherwise the noise of an idle process would fill the whole height. */
const TOP_MIN = 0.1;

/** Each chart has a `title`, a `metric`, its `points`, and the `previous` reading of the metric. */
let charts = null;

export async function refreshCharts() {
  try {
    charts ??= (await read('charts')).charts.map((chart) => ({ ...chart, points: [], previous: null }));
    const sums = await readSums(charts.map((chart) => chart.metric));
    const now = Date.now();
    const present = charts.filter((chart) => sums.has(chart.metric));
    for (const chart of present) record(chart, now, sums.get(chart.metric));
    showList(byId('charts'), present, (chart) => chart.title, create, (card, chart) => update(card, chart, now));
    const oldest = Math.min(now, ...present.map((chart) => chart.points[0]?.at ?? now));
    setText(byId('charts-note'), `The last ${duration(Math.max(WINDOW_MIN_MS, now - oldest))}, as measured by this page.`);
  } catch (error) {
    setText(byId('charts-note'), explain('Reading the metrics', error));
  }
}

function record(chart, at, sum) {
  const previous = chart.previous;
  if (previous !== null && Math.abs(at - previous.at) < GAP_MIN_MS) return;
  chart.previous = { at, sum };
  chart.points = chart.points.filter((point) => at - point.at <= WINDOW_MS);

  if (!chart.metric.endsWith('_total')) {
    chart.points.push({ at, value: sum });
    return;
  }
  // A counter that has fallen belongs to a process that was started again.
  const hasRate = previous !== null && sum >= previous.sum && at > previous.at && at - previous.at <= GAP_MS;
  if (hasRate) chart.points.push({ at, value: ((sum - previous.sum) * 1000) / (at - previous.at) });
}

function create(chart) {
  const drawing = shape('svg', { viewBox: `0 0 ${SIZE} ${SIZE}`, preserveAspectRatio: 'none', 'aria-hidden': true });
  drawing.append(shape('path', { class: 'area' }), shape('path', { class: 'line' }));
  return element(
    'li',
    { className: 'card', title: chart.metric },
    element('h3', {}, chart.title),
    element('p', { className: 'value' }),
    drawing,
    element('p', { className: 'note' }),
  );
}

function shape(tag, attributes) {
  const created = document.createElementNS('http://www.w3.org/2000/svg', tag);
  for (const [name, value] of Object.entries(attributes)) created.setAttribute(name, value);
  return created;
}

function update(card, { metric, points, is_trouble: isTrouble }, now) {
  const latest = points.at(-1);
  const highest = Math.max(0, ...points.map((point) => point.value));
  setText(card.querySelector('.value'), latest ? describe(metric, latest.value) : '…');
  setText(card.querySelector('.note'), latest ? `highest: ${describe(metric, highest)}` : 'measuring');
  card.classList.toggle('trouble', isTrouble && highest > 0);

  const shownMs = Math.max(WINDOW_MIN_MS, now - (points[0]?.at ?? now));
  const x = (point) => SIZE * (1 - (now - point.at) / shownMs);
  const y = (point) => SIZE * (1 - Math.max(0, point.value) / Math.max(highest, TOP_MIN));
  let line = '';
  let area = '';
  for (const run of connectedRuns(points)) {
    const corners = run.map((point) => `L${x(point)},${y(point)}`).join('');
    line += `M${x(run[0])},${y(run[0])}${corners}`;
    area += `M${x(run[0])},${SIZE}${corners}V${SIZE}Z`;
  }
  card.querySelector('.line').setAttribute('d', line);
  card.querySelector('.area').setAttribute('d', area);
}

/** Splits the points at their gaps. */
function connectedRuns(points) {
  const runs = [];
  for (const point of points) {
    const run = runs.at(-1);
    if (run && point.at - run.at(-1).at <= GAP_MS) run.push(point);
    else runs.push([point]);
  }
  return runs;
}

/** A value with the unit that follows from the name of its metric. */
function describe(metric, value) {
  // Seconds per second have no unit.
  if (metric.endsWith('_seconds_total')) return value.toFixed(2);
  if (metric.endsWith('_seconds')) return duration(value * 1000);
  const rounded = Number(value.toFixed(value < 100 ? 1 : 0));
  const amount = metric.includes('_bytes') ? bytes(value) : number(rounded);
  return metric.endsWith('_total') ? `${amount}/s` : amount;
}
