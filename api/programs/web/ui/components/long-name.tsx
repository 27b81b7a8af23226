// A name that may not fit. Where the styles limit it, it loses its middle, because similar names differ at their ends.

import type { CSSProperties } from "react";
import { visible } from "../format";

const SHORT_CHARS_MAX = 24;
/** The last words that have 5 to 14 characters, or else just the last characters. */
const [LAST_WORDS, LAST_CHARS] = [/(?<=[-/.: ]).{5,14}$/su, /.{12}$/su];
const SEARCHED_CHARS = 30;
/** More than any object's name has. A field's value may have a megabyte. */
const START_CHARS_MAX = 1000;

/** For the link or button around a name, whose two parts a screen reader would otherwise read as two words. */
export const labelOf = (text: string) => (text.length > SHORT_CHARS_MAX ? visible(text) : undefined);

/** `title` replaces the tooltip, which is the whole name. */
export function LongName({ text, title }: { text: string; title?: string }) {
  const shown = visible(text);
  if (shown.length <= SHORT_CHARS_MAX) return shown;

  const last = shown.slice(-SEARCHED_CHARS);
  const end = (LAST_WORDS.exec(last) ?? LAST_CHARS.exec(last))?.[0] ?? last;
  return (
    <span className="long-name" title={title ?? shown} style={{ "--end": `${end.length}ch` } as CSSProperties}>
      <span>{shown.slice(0, -end.length).slice(0, START_CHARS_MAX)}</span>
      <span>{end}</span>
    </span>
  );
}
