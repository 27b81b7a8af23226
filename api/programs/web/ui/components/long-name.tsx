// A name that may not fit. Where the styles limit it, it loses its middle, because similar names differ at their ends.

import { visible } from "../format";

const SHORT_CHARS_MAX = 24;
const END_CHARS = 12;

/** For the link or button around a name, whose two parts a screen reader would otherwise read as two words. */
export const labelOf = (text: string) => (text.length > SHORT_CHARS_MAX ? visible(text) : undefined);

/** `title` replaces the tooltip, which is the whole name. */
export function LongName({ text, title }: { text: string; title?: string }) {
  const characters = [...visible(text)];
  if (characters.length <= SHORT_CHARS_MAX) return visible(text);
  return (
    <span className="long-name" title={title ?? visible(text)}>
      <span>{characters.slice(0, -END_CHARS).join("")}</span>
      <span>{characters.slice(-END_CHARS).join("")}</span>
    </span>
  );
}
