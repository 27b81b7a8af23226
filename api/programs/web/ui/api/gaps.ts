// A mirror's warnings about its gaps. They outlast a change of the view, because cached answers do not repeat them.

import { useSyncExternalStore } from "react";

const MAX_SHOWN = 4;
const listeners = new Set<() => void>();
let warnings: { text: string; url: string }[] = [];

function replace(next: typeof warnings) {
  warnings = next.slice(0, MAX_SHOWN);
  for (const listener of listeners) listener();
}

/** A warning goes once the same request is answered without it. */
export function noteGaps(url: string, header: string | null) {
  const texts: string[] = header?.match(/the mirror [^"]*/g) ?? [];
  const kept = warnings.filter((warning) => warning.url !== url && !texts.includes(warning.text));
  if (texts.length > 0 || kept.length < warnings.length) replace([...texts.map((text) => ({ text, url })), ...kept]);
}

export const dismissGaps = () => replace([]);

function subscribe(listener: () => void) {
  listeners.add(listener);
  return () => listeners.delete(listener);
}

export const useGaps = () => useSyncExternalStore(subscribe, () => warnings);
