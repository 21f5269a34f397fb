// Numbers for people. Each function gives a dash for a value that is unknown.

/** @typedef {(value: number | null | undefined) => string} Format */

export const DASH = "–";

const whole = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const short = new Intl.NumberFormat("en", { maximumSignificantDigits: 3 });
const timeOfDay = new Intl.DateTimeFormat("en", { timeStyle: "medium", hourCycle: "h23" });

/** @type {(units: Record<string, number>) => Format} */
function scaled(units) {
  const all = Object.entries(units);
  return (value) => {
    if (typeof value !== "number") return DASH;
    const [unit, size] = all.findLast(([, size]) => value >= size) ?? all[0];
    return `${short.format(value / size)}\u00a0${unit}`;
  };
}

export const bytes = scaled({ B: 1, KiB: 2 ** 10, MiB: 2 ** 20, GiB: 2 ** 30, TiB: 2 ** 40 });

export const nanos = scaled({ ns: 1, µs: 1e3, ms: 1e6, s: 1e9, min: 60e9, h: 3600e9, d: 86400e9 });

/** @type {Format} */
export const micros = (value) => (value === 0 ? "0" : nanos(value && value * 1e3));

/** @type {Format} */
export const millis = (value) => micros(value && value * 1e3);

/** @type {Format} */
export const count = (value) => (typeof value === "number" ? whole.format(value) : DASH);

/** @type {Format} */
export const traffic = (value) => (typeof value === "number" ? `${bytes(Math.round(value))}/s` : DASH);

/** @type {Format} */
export const clock = (unixMs) => (typeof unixMs === "number" ? timeOfDay.format(unixMs) : DASH);

/** @param {number} ms a time that may be long: "3 min 20 s" */
export function period(ms) {
  const s = Math.floor(ms / 1000);
  const parts = { d: s / 86400, h: (s / 3600) % 24, min: (s / 60) % 60, s: s % 60 };
  const all = Object.entries(parts);
  const first = all.findIndex(([, value]) => value >= 1);
  const shown = all.slice(first, first + 2).map(([unit, value]) => `${Math.floor(value)}\u00a0${unit}`);
  return first < 0 ? millis(Math.round(ms)) : shown.join(" ");
}

/** @param {number} ms */
export const age = (ms) => (ms >= 1000 ? `${period(ms)} ago` : "just now");

/** @type {Format} */
export const nodeName = (id) => (id ? `node\u00a0${id}` : DASH);

/** @type {(part: number, all: number) => string} */
export const percent = (part, all) => `${all > 0 ? Math.min(100, (100 * part) / all).toFixed(2) : 0}%`;

/** @type {(n: number, one: string, many?: string) => string} */
export const plural = (n, one, many = `${one}s`) => `${count(n)} ${n === 1 ? one : many}`;
