// Reads the values of metrics from `/metrics`.

import { request } from './api.js';

/** Returns a map from each of these names to the sum of its series. Names that have no series are left out. */
export async function readSums(names) {
  const response = await request('../../metrics');
  const sums = new Map();
  for (const line of (await response.text()).split('\n')) {
    const name = line.slice(0, line.search(/[{ ]/));
    if (!names.includes(name)) continue;

    // The values of labels may contain spaces and braces, but the number after the labels does not.
    const afterLabels = line.slice(Math.max(name.length, line.lastIndexOf('}') + 1));
    const value = parseFloat(afterLabels);
    if (Number.isFinite(value)) sums.set(name, (sums.get(name) ?? 0) + value);
  }
  return sums;
}
