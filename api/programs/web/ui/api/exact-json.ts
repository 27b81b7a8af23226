// Parses JSON without rounding the integers that a JavaScript number cannot hold, such as 9007199254740993.

const LONG_INTEGER = /[:,[]-?\d{16}/;

/** Missing in older browsers, which then round. */
const { rawJSON } = JSON as { rawJSON?: (text: string) => unknown };

function keepDigits(_key: string, value: unknown, { source = "" }: { source?: string } = {}): unknown {
  const isRounded = typeof value === "number" && !Number.isSafeInteger(value) && /^-?\d+$/.test(source);
  return isRounded && rawJSON ? rawJSON(source) : value;
}

/** Such an integer becomes an object that `JSON.stringify` prints digit for digit. A reviver is slow, so most texts get none. */
export function parseJson<T>(text: string): T {
  return JSON.parse(text, LONG_INTEGER.test(text) ? keepDigits : undefined);
}
