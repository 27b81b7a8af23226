// Follows the present: polls the cluster's revision, and repeats the reads of the present when it has grown.
// A poll holds no connection, of which a browser has only six for all tabs of `reckon console`.

import type { Query } from "@tanstack/react-query";
import { useEffect, useSyncExternalStore } from "react";
import { codeOf, request } from "../api/client";
import { queryClient } from "../api/queries";
import type { Revision } from "../api/types";
import { SECOND } from "../format";

const POLL_MS = SECOND;
const POLL_TIMEOUT_MS = 10 * SECOND;
/** Ages, usage and lag change without a new revision. */
const REFRESH_MS = 10 * SECOND;
/** The Date header has whole seconds, so a smaller difference between the clocks is not corrected. */
const SKEW_MIN_MS = 2 * SECOND;

interface Live {
  cluster?: string | null;
  revision: number;
  /** The server's clock at the last poll. */
  now: number;
  /** Why the last poll failed. */
  problem?: string;
}

let live: Live = { revision: 0, now: Date.now() };
let skew = 0;
/** The first poll would otherwise repeat every read while the page is still being drawn. */
let refreshed = { revision: 0, at: Date.now(), notBefore: Date.now() + 2 * POLL_MS };
const listeners = new Set<() => void>();

export const serverNow = () => Date.now() + skew;

async function poll() {
  const wasDisconnected = live.problem !== undefined;
  try {
    const response = await request("/reckon/v1/revision?cluster=true", { signal: AbortSignal.timeout(POLL_TIMEOUT_MS) });
    const off = Date.parse(response.headers.get("Date") ?? "") - Date.now();
    if (!(Math.abs(off - skew) < SKEW_MIN_MS)) skew = Math.abs(off) >= SKEW_MIN_MS ? off : 0;
    const { revision, cluster }: Revision = await response.json();
    live = { revision, cluster, now: serverNow() };
    void refresh(wasDisconnected);
  } catch (error) {
    const problem = codeOf(error) === undefined ? "the server does not answer in time" : (error as Error).message;
    live = { ...live, now: serverNow(), problem };
  }
  for (const listener of listeners) listener();
}

/** Pauses twice as long as the reads took, so that a large cluster's server is not kept busy. */
async function refresh(wasDisconnected: boolean) {
  const began = Date.now();
  const isDue = live.revision !== refreshed.revision || began - refreshed.at > REFRESH_MS;
  if (!wasDisconnected && (!isDue || began < refreshed.notBefore)) return;
  refreshed = { revision: live.revision, at: began, notBefore: Number.POSITIVE_INFINITY };
  const predicate = ({ meta, state }: Query) => {
    const code = codeOf(state.error);
    // A refused request is not repeated, because each goes to the audit log.
    return code === 0 || (code ?? 0) >= 500 || (meta?.live === true && code !== 403);
  };
  await queryClient.refetchQueries({ type: "active", predicate }, { cancelRefetch: false });
  refreshed.notBefore = Date.now() + 2 * (Date.now() - began);
}

export function usePolling() {
  useEffect(() => {
    let [timer, isStopped] = [0, false];
    const step = async () => {
      if (!document.hidden) await poll();
      if (!isStopped) timer = window.setTimeout(step, POLL_MS);
    };
    void step();
    return () => {
      isStopped = true;
      clearTimeout(timer);
    };
  }, []);
}

function subscribe(listener: () => void) {
  listeners.add(listener);
  return () => listeners.delete(listener);
}

export const useLive = () => useSyncExternalStore(subscribe, () => live);
