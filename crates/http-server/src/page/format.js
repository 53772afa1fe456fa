// Formats numbers, times and sizes for display.

const SECOND = 1000;
const MINUTE = 60 * SECOND;
const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;

const numbers = new Intl.NumberFormat('en');

export function count(number, singular, plural = `${singular}s`) {
  return `${numbers.format(number)} ${number === 1 ? singular : plural}`;
}

export function number(value) {
  return numbers.format(value);
}

/** A duration in milliseconds, such as `1.5 s` or `2 h 5 min`. */
export function duration(ms) {
  if (ms < SECOND) return `${Math.round(ms)} ms`;
  if (ms < 10 * SECOND) return `${(ms / SECOND).toFixed(1)} s`;
  if (ms < MINUTE) return `${Math.floor(ms / SECOND)} s`;
  if (ms < HOUR) return withRest(ms, MINUTE, 'min', SECOND, 's');
  if (ms < DAY) return withRest(ms, HOUR, 'h', MINUTE, 'min');
  return withRest(ms, DAY, 'd', HOUR, 'h');
}

function withRest(ms, unit, name, smallerUnit, smallerName) {
  const whole = Math.floor(ms / unit);
  const rest = Math.floor((ms % unit) / smallerUnit);
  return rest > 0 ? `${whole} ${name} ${rest} ${smallerName}` : `${whole} ${name}`;
}

/** An estimate, without digits that would change all the time. */
export function roughDuration(ms) {
  if (ms < 10 * SECOND) return 'a few seconds';
  if (ms < MINUTE) return `${Math.ceil(ms / (10 * SECOND)) * 10} s`;
  if (ms < HOUR) return `${Math.ceil(ms / MINUTE)} min`;
  if (ms < DAY) return withRest(Math.ceil(ms / (10 * MINUTE)) * 10 * MINUTE, HOUR, 'h', MINUTE, 'min');
  return withRest(ms, DAY, 'd', HOUR, 'h');
}

/** A time of today as `17:03:12`, any other with its date. Both are in the time zone of the browser. */
export function time(ms) {
  const date = new Date(ms);
  const clock = date.toLocaleTimeString('en-GB');
  const isToday = date.toDateString() === new Date().toDateString();
  if (isToday) return clock;
  const day = date.toLocaleDateString('en-GB', { day: 'numeric', month: 'short', year: 'numeric' });
  return `${day}, ${clock}`;
}

export function bytes(size) {
  const units = ['bytes', 'KiB', 'MiB', 'GiB', 'TiB'];
  let unit = 0;
  while (size >= 1024 && unit < units.length - 1) {
    size /= 1024;
    unit += 1;
  }
  return `${unit === 0 || size >= 100 ? Math.round(size) : size.toFixed(1)} ${units[unit]}`;
}

/** A duration that may be far below a millisecond, such as `26 µs` or `1.5 ms`. */
export function microseconds(us) {
  if (us < 1000) return `${Math.round(us)} µs`;
  return us < 100_000 ? `${(us / 1000).toFixed(1)} ms` : duration(us / 1000);
}
