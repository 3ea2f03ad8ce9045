// Formats values as the command line does (src/cli/src/display.rs).

const UNITS = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
const NUMBER = new Intl.NumberFormat("en");

/** Placeholder for a missing value. */
export const EMPTY = "–";

/** Control characters, and marks that change the direction of text. Names of files and nodes may contain any. */
const UNSAFE = /[\p{Cc}\u2028\u2029\u202a-\u202e\u2066-\u2069]/gu;

/**
 * Shows characters that could change how a text is displayed as codes.
 * @param {unknown} text
 */
export function escaped(text) {
  return String(text ?? "").replace(UNSAFE, (character) => `\\u{${character.charCodeAt(0).toString(16)}}`);
}

/** @param {number | undefined} value */
export function count(value) {
  return value === undefined ? EMPTY : NUMBER.format(value);
}

/**
 * @param {number} value
 * @param {string} one
 * @param {string} [many]
 */
export function counted(value, one, many = `${one}s`) {
  return `${count(value)} ${value === 1 ? one : many}`;
}

/**
 * The first names, and the number of the others.
 * @param {string[]} all
 */
export function names(all) {
  const shown = all.slice(0, 3).map((name) => escaped(name.length > 40 ? `${name.slice(0, 40)}…` : name));
  return shown.join(", ") + (all.length > 3 ? ` and ${all.length - 3} more` : "");
}

/** @param {number | undefined} bytes */
export function size(bytes) {
  if (bytes === undefined) return EMPTY;
  let unit = 0;
  let value = bytes;
  while (value >= 1024 && unit < UNITS.length - 1) {
    value /= 1024;
    unit += 1;
  }
  return `${unit === 0 ? value : value.toFixed(1)} ${UNITS[unit]}`;
}

/**
 * Share in percent, from 0 to 100.
 * @param {number} part
 * @param {number} whole
 */
export function percent(part, whole) {
  return whole > 0 ? Math.min(100, Math.max(0, (part / whole) * 100)) : 0;
}

/**
 * @param {number | null | undefined} seconds
 * @param {number} [units] maximum number of units
 */
export function duration(seconds, units = 2) {
  if (seconds === null || seconds === undefined) return EMPTY;
  let rest = Math.max(0, Math.round(seconds));
  const parts = [];
  for (const [unit, length] of /** @type {[string, number][]} */ ([
    ["d", 86400],
    ["h", 3600],
    ["min", 60],
    ["s", 1],
  ])) {
    const value = Math.floor(rest / length);
    rest %= length;
    if (value > 0) parts.push(`${value} ${unit}`);
  }
  return parts.slice(0, units).join(" ") || "0 s";
}

/**
 * Milliseconds since the epoch of a time in a response: RFC 3339, or Unix seconds.
 * @param {string | number | null | undefined} time
 */
export function instant(time) {
  if (!time) return undefined;
  return typeof time === "number" ? time * 1000 : Date.parse(time);
}

/** @param {string | number | null | undefined} time */
export function moment(time) {
  const at = instant(time);
  if (at === undefined || Number.isNaN(at)) return EMPTY;
  return `${new Date(at).toISOString().slice(0, 19).replace("T", " ")} UTC`;
}

/**
 * Time that has passed: `12 s ago`.
 * @param {string | number | null | undefined} time
 * @param {number} now of the server, in milliseconds
 */
export function ago(time, now) {
  const at = instant(time);
  if (at === undefined || Number.isNaN(at)) return "never";
  const seconds = (now - at) / 1000;
  return seconds < 1 ? "now" : `${duration(seconds)} ago`;
}

/**
 * Parses a duration such as `30m` or `1h30m` into seconds, with the limits of the command line.
 * @param {string} text
 * @returns {{seconds: number} | {problem: string}}
 */
export function parseMaintenance(text) {
  const lengths = /** @type {Record<string, number>} */ ({ s: 1, m: 60, min: 60, h: 3600, d: 86400 });
  const parts = [...text.trim().matchAll(/(\d+)\s*(min|[smhd])\s*/g)];
  if (parts.length === 0 || parts.map((part) => part[0]).join("") !== text.trim()) {
    return { problem: "write it with a unit, such as 10s, 30m or 1h30m" };
  }
  const seconds = parts.reduce((sum, part) => sum + Number(part[1]) * (lengths[part[2] ?? ""] ?? 0), 0);
  if (seconds < 1) return { problem: "it must be a whole number of seconds, at least 1s" };
  if (seconds > 366 * 86400) return { problem: "it must be at most 366 days" };
  return { seconds };
}
