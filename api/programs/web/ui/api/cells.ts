// The cells of the server's tables, which are texts for people: their order by value, and a row's state.

import { DAY, HOUR, MINUTE, quantity, SECOND, visible } from "../format";
import { rowStatus } from "./health";
import type { Table } from "./kubernetes";

export type Row = NonNullable<Table["rows"]>[number];

const UNITS: Record<string, number> = { y: 365 * DAY, d: DAY, h: HOUR, m: MINUTE, s: SECOND };
const DURATION = /^(\d+[ydhms])+$/;
const QUANTITY = /^-?\d+(\.\d+)?([eE][+-]?\d+|[KMGTPE]i|[numkMGTPE])?$/;
/** Such as `<none>` and `<unknown>`. */
const PLACEHOLDER = /^(<\w+>)?$/;

export function cellText({ cells }: Row, index: number): string {
  const cell = cells[index] ?? "";
  return visible(typeof cell === "string" ? cell : JSON.stringify(cell));
}

function milliseconds(text: string): number {
  return [...text.matchAll(/(\d+)(\w)/g)].reduce((sum, [, count, unit = ""]) => sum + Number(count) * (UNITS[unit] ?? 0), 0);
}

/** The whole column decides how it is read, because `10m` is a duration among `34s`, and a quantity among `2`. */
export function sortKeysOf(texts: string[]): (string | number)[] {
  const areAll = (pattern: RegExp) => texts.every((text) => pattern.test(text) || PLACEHOLDER.test(text));
  const read = areAll(DURATION) ? milliseconds : areAll(QUANTITY) ? quantity : undefined;
  return read ? texts.map((text) => (PLACEHOLDER.test(text) ? Number.NEGATIVE_INFINITY : read(text))) : texts;
}

/** Reads a row's column Status, State or Phase, or else its column Ready. Undefined for a table with none of them. */
export function stateReader({ columnDefinitions }: Table): ((row: Row) => string) | undefined {
  const state = columnDefinitions.findIndex(({ name }) => /^(Status|State|Phase)$/i.test(name));
  const ready = columnDefinitions.findIndex(({ name }) => /^Ready$/i.test(name));
  if (state >= 0) return (row) => rowStatus(cellText(row, state), cellText(row, ready));
  if (ready < 0) return undefined;
  return (row) => (/^(true|[1-9]\d*|(\d+)\/\2)$/i.test(cellText(row, ready)) ? "Ready" : "NotReady");
}
