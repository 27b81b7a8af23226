// A name that may not fit. Where the styles limit it, it loses its middle, because similar names differ at their ends.

import { visible } from "../format";

const SHORT_CHARS_MAX = 24;
const END_CHARS = 12;
/** More than any object's name has. A field's value may have a megabyte. */
const START_CHARS_MAX = 1000;

/** For the link or button around a name, whose two parts a screen reader would otherwise read as two words. */
export const labelOf = (text: string) => (text.length > SHORT_CHARS_MAX ? visible(text) : undefined);

/** `title` replaces the tooltip, which is the whole name. */
export function LongName({ text, title }: { text: string; title?: string }) {
  const shown = visible(text);
  if (shown.length <= SHORT_CHARS_MAX) return shown;

  // It does not split a surrogate pair.
  const end = [...shown.slice(-2 * END_CHARS)].slice(-END_CHARS).join("");
  return (
    <span className="long-name" title={title ?? shown}>
      <span>{shown.slice(0, -end.length).slice(0, START_CHARS_MAX)}</span>
      <span>{end}</span>
    </span>
  );
}
