// Measures how fast work goes, from how much of it was finished in the last minutes.

const REMEMBERED_MS = 3 * 60_000;
/** With fewer finished items, one more or less would change the result too much. */
const FINISHED_MIN = 3;

/** The numbers of finished items that were seen lately, by the name of what they belong to. */
const samplesByName = new Map();

/** Notes how many items are finished. Returns how many are finished in a second, if that is known yet. */
export function observeSpeed(name, finished) {
  const now = performance.now();
  const samples = samplesByName.get(name) ?? [];
  samples.push({ now, finished });
  while (now - samples[0].now > REMEMBERED_MS) samples.shift();
  samplesByName.set(name, samples);

  const [first] = samples;
  const finishedLately = finished - first.finished;
  return finishedLately < FINISHED_MIN ? undefined : (finishedLately / (now - first.now)) * 1000;
}
