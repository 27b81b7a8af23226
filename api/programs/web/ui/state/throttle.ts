// Limits how often a drag changes the URL, and with it the page's reads.

import { useEffect, useRef } from "react";

const INTERVAL_MS = 120;

/** Runs an action at once, and of those that follow within the interval only the last. */
export function useThrottle(): (action: () => void) => void {
  const state = useRef<{ timer?: number; pending?: () => void }>({});
  useEffect(() => () => clearTimeout(state.current.timer), []);
  const run = useRef((action: () => void) => {
    if (state.current.timer !== undefined) {
      state.current.pending = action;
      return;
    }
    state.current.timer = window.setTimeout(() => {
      const { pending } = state.current;
      state.current = {};
      if (pending) run.current(pending);
    }, INTERVAL_MS);
    action();
  });
  return run.current;
}
