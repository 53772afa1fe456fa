// Draws how many items all stages together finish in a second. The values are collected while the page is open.

import { byId, setText } from './elements.js';
import { duration, number } from './format.js';

/** The longest time that the chart shows. */
const WINDOW_MS = 5 * 60_000;
/** A point is the average over this time, because single readings of a slow stage jump between 0 and 1. */
const AVERAGED_MS = 10_000;
/** Width and height of the chart in its own coordinates. */
const SIZE = 100;

const readings = [];

export function showThroughput(stages) {
  const now = performance.now();
  const done = stages.reduce((sum, stage) => sum + stage.items.done, 0);
  const earlier = readings.findLast((reading) => now - reading.at >= AVERAGED_MS) ?? readings[0];
  // The number falls when old items are removed.
  const rate = earlier ? (Math.max(0, done - earlier.done) * 1000) / (now - earlier.at) : null;
  readings.push({ at: now, done, rate });
  while (now - readings[0].at > WINDOW_MS) readings.shift();

  const points = readings.filter((reading) => reading.rate !== null);
  if (points.length === 0) return;
  const highest = Math.max(...points.map((point) => point.rate));
  const shownMs = Math.max(1, now - points[0].at);
  const corner = (point) => `${SIZE * (1 - (now - point.at) / shownMs)},${SIZE * (1 - point.rate / (highest || 1))}`;
  byId('throughput-line').setAttribute('points', points.map(corner).join(' '));

  setText(byId('throughput'), `${rounded(rate)} items done per second`);
  setText(byId('throughput-note'), `Highest in the last ${duration(now - readings[0].at)}: ${rounded(highest)}`);
}

function rounded(rate) {
  return number(Number(rate.toFixed(rate < 10 ? 1 : 0)));
}
