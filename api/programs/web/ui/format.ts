// Times, durations, quantities and untrusted text, as people read them. Times are in UTC, as in the command line's output.

export const SECOND = 1000;
export const MINUTE = 60 * SECOND;
export const HOUR = 60 * MINUTE;
export const DAY = 24 * HOUR;

const UNITS: [string, number][] = [
  ["d", DAY],
  ["h", HOUR],
  ["m", MINUTE],
  ["s", SECOND],
  ["ms", 1],
];

export const iso = (ms: number) => new Date(ms).toISOString();

/** `2026-11-21 08:00:00.000` */
export const clock = (time: number | string) => new Date(time).toISOString().replace("T", " ").replace("Z", "");

/** When an event happened. For one that a mirror recorded late, that is the source's time or a range. */
export function when({ time, sourceTime }: { time: string; sourceTime?: { earliest: string; latest: string } | null }): string {
  const second = sourceTime?.earliest.replace(/\.000Z$/, "");
  if (sourceTime && sourceTime.latest === `${second}.999Z`) return clock(sourceTime.earliest).replace(/\.000$/, "");
  return [...new Set(sourceTime ? [sourceTime.earliest, sourceTime.latest] : [time])].map(clock).join(" to ");
}

/** In the largest unit that fits twice: `90s`, `3h`. */
export function duration(ms: number): string {
  const [unit, size] = UNITS.find(([, size]) => ms >= 2 * size) ?? ["ms", 1];
  return `${Math.round(ms / size)}${unit}`;
}

export const isRevision = (moment: string) => /^\d+$/.test(moment);

export function momentText(moment: string): string {
  if (!moment) return "now";
  if (isRevision(moment)) return `revision ${moment}`;
  return Number.isNaN(Date.parse(moment)) ? moment : `${clock(moment)} UTC`;
}

export const count = (n: number, noun: string) => `${n.toLocaleString("en")} ${noun}${n === 1 ? "" : "s"}`;

const DECIMAL = ["n", "u", "m", "", "k", "M", "G", "T", "P", "E"];
const BINARY = ["", "Ki", "Mi", "Gi", "Ti", "Pi", "Ei"];

/** A Kubernetes quantity as a number of cores, bytes or pods; 0 if it is absent. */
export function quantity(text = "0"): number {
  const [, digits, suffix = ""] = /^(-?[\d.]+(?:[eE][+-]?\d+)?)(\w*)$/.exec(text) ?? [];
  const factor = BINARY.includes(suffix) ? 1024 ** BINARY.indexOf(suffix) : 1000 ** (DECIMAL.indexOf(suffix) - 3);
  return Number(digits ?? 0) * factor;
}

export function bytes(n: number): string {
  const power = n < 1024 ? 0 : Math.floor(Math.log2(n) / 10);
  return `${Number((n / 1024 ** power).toFixed(1))} ${BINARY[power]}B`;
}

export const cores = (n: number) => `${Number(n.toFixed(2))}`;

/** Escapes control and bidirectional characters, with which one text could pass for another. */
export function visible(text: string): string {
  const escaped = (character: string) => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
  return text.replace(/(?![\n\t])[\p{Cc}\p{Bidi_Control}]/gu, escaped);
}

/** A field's value: a string as it is, and anything else as JSON. */
export const valueText = (value: unknown) => visible(typeof value === "string" ? value : (JSON.stringify(value, null, 2) ?? ""));

const VALUE_CHARS_MAX = 120;

function shortValue(value: unknown): string {
  const text = typeof value === "string" ? value : value === null ? "(none)" : JSON.stringify(value);
  return text.length > VALUE_CHARS_MAX ? `${text.slice(0, VALUE_CHARS_MAX)}…` : text;
}

export const fieldText = ({ path, from, to }: { path: string; from: unknown; to: unknown }) =>
  visible(`${path}: ${shortValue(from)} → ${shortValue(to)}`);
