// Cached reads. A read of the past never changes; one of the present is marked `live`, and repeated when the revision grows.

import { keepPreviousData, QueryClient, useQuery } from "@tanstack/react-query";
import { MINUTE, SECOND } from "../format";
import { useParams } from "../state/location";
import { codeOf, json, pathAt, type Query, withQuery } from "./client";
import { readList } from "./objects";
import type { Change, ChangePage } from "./types";

/** Pages that one search reads before it asks the user. A page covers about 20,000 events. */
const PAGES_MAX = 100;
const COSTLY_REFRESH_MS = 10 * SECOND;

/** Without it, `why` and the tables of the Kubernetes API have the values of Secrets. */
export const MASKED = { showSecrets: "false" };

export const queryClient = new QueryClient({
  defaultOptions: {
    queries: {
      gcTime: MINUTE,
      networkMode: "always",
      refetchOnWindowFocus: false,
      retry: (failures, error) => failures < 2 && codeOf(error) === 429,
    },
    mutations: { networkMode: "always" },
  },
});

/** While another moment loads, the one before stays on the page. */
export const caching = (live: boolean) => ({
  meta: { live },
  staleTime: live ? 0 : Number.POSITIVE_INFINITY,
  placeholderData: keepPreviousData,
});

/** For a read that is too costly to repeat at each revision. An answer about the present is not kept once its view has closed. */
export const cachingCostly = (live: boolean) => ({
  ...caching(false),
  ...(live && {
    staleTime: 0,
    gcTime: 0,
    // A refused request is not repeated, because each goes to the audit log.
    refetchInterval: ({ state }: { state: { error: Error | null } }) => codeOf(state.error) !== 403 && COSTLY_REFRESH_MS,
  }),
});

interface Options {
  accept?: string;
  enabled?: boolean;
  /** See `cachingCostly`. */
  isCostly?: boolean;
}

export function useGet<T>(path: string, query: Query, live: boolean, { accept, enabled, isCostly }: Options = {}) {
  const url = withQuery(path, query);
  return useQuery<T>({
    queryKey: [url, accept],
    queryFn: ({ signal }) => json<T>(url, { signal, accept }),
    enabled,
    ...(isCostly ? cachingCostly(live) : caching(live)),
  });
}

/** Reads the Kubernetes API at the slider's moment. */
export function useAt<T>(path: string, query: Query = {}, options?: Options) {
  const { at = "" } = useParams();
  return useGet<T>(pathAt(at, path), query, !at, options);
}

/** Lists whole objects at the slider's moment. */
export function useListAt(path: string, query: Query = {}) {
  const { at = "" } = useParams();
  const url = withQuery(pathAt(at, path), query);
  return useQuery({ queryKey: [url], queryFn: ({ signal }) => readList(url, signal), ...caching(!at) });
}

export async function changePage(query: Query, signal?: AbortSignal): Promise<ChangePage> {
  try {
    return await json<ChangePage>(withQuery("/reckon/v1/changes", query), { signal });
  } catch (error) {
    // A server of release 0.6 refuses this parameter.
    if (query.byUsers && codeOf(error) === 400) return changePage({ ...query, byUsers: false }, signal);
    throw error;
  }
}

/** Reads pages until it has `limit` changes, because a page may be empty and still have a token. */
export async function searchChanges(query: Query, limit: number, signal?: AbortSignal): Promise<ChangePage> {
  const found = await changePage({ ...query, limit }, signal);
  for (let pages = 1; found.continue && found.items.length < limit && pages < PAGES_MAX; pages++) {
    const page = await changePage({ ...query, limit: limit - found.items.length, continue: found.continue }, signal);
    found.items.push(...page.items);
    found.continue = page.continue;
    if (page.unseen) found.unseen = [...(found.unseen ?? []), ...page.unseen];
    found.folded.statusUpdates += page.folded.statusUpdates;
    found.folded.other += page.folded.other;
  }
  return found;
}

export async function firstChange(query: Query, signal?: AbortSignal): Promise<Change | null> {
  return (await searchChanges(query, 1, signal)).items[0] ?? null;
}
