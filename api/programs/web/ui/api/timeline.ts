// Loads the marks of a range, newest first and page by page, and then adds new ones as they happen.

import { useQuery } from "@tanstack/react-query";
import { useEffect } from "react";
import { iso, MINUTE } from "../format";
import { serverNow } from "../state/live";
import type { Range } from "../state/range";
import type { Query } from "./client";
import { type Mark, markOf } from "./marks";
import { caching, changePage, queryClient } from "./queries";
import type { ChangePage } from "./types";

const PAGE = 250;

interface Marks {
  /** Newest first. */
  marks: Mark[];
  /** The changes that were read, with those that give no mark. */
  read: number;
  /** The revision up to which new changes were read. */
  revision: number;
  /** The token for older changes; null if there are none. */
  rest: string | null;
  /** The time of the oldest change that was read. */
  reachedBack?: number;
}

const marksIn = (page: ChangePage) => page.items.flatMap((change) => markOf(change) ?? []);

function withOlder(known: Marks | undefined, page: ChangePage): Marks {
  return {
    marks: [...(known?.marks ?? []), ...marksIn(page)],
    read: (known?.read ?? 0) + page.items.length,
    revision: known?.revision ?? page.revision,
    rest: page.continue,
    reachedBack: Date.parse(page.items.at(-1)?.time ?? "") || known?.reachedBack,
  };
}

/** Rounds the range outwards, so that a small move needs no new search. */
export function bounds({ start, end, follows, oldest }: Range): Query {
  const step = 2 ** Math.ceil(Math.log2((end - start) / 8));
  const [since, until] = [Math.floor(start / step) * step, Math.ceil(end / step) * step];
  return { since: since > (oldest ?? 0) ? iso(since) : "", until: follows ? "" : iso(until) };
}

/** Stops after `limit` changes. While `isPaused`, it asks for no first or older page. */
export function useMarks(filter: Query, range: Range, limit: number, isPaused = false) {
  const search: Query = { ...filter, ...bounds(range), limit: PAGE, summarize: !filter.unfold };
  const queryKey = ["marks", search];
  const queryFn = async ({ signal }: { signal: AbortSignal }): Promise<Marks> => {
    let known = queryClient.getQueryData<Marks>(queryKey);
    if (!known) return withOlder(undefined, await changePage(search, signal));
    if (known.rest && known.read < limit) {
      return withOlder(known, await changePage({ ...search, continue: known.rest }, signal));
    }
    const page = await changePage({ ...search, since: known.revision + 1 }, signal);
    // More has happened than a page holds, or than is kept. Starting again leaves no gap.
    if (page.continue || known.marks.length > 2 * limit) return withOlder(undefined, await changePage(search, signal));
    if (page.items.length > 0) known = { ...known, marks: [...marksIn(page), ...known.marks] };
    return { ...known, revision: Math.max(known.revision, page.revision) };
  };
  const isLive = range.follows || Date.parse(String(search.until)) > serverNow() - MINUTE;
  const query = useQuery({
    queryKey,
    queryFn,
    enabled: ({ state }) => range.isKnown && (!isPaused || state.data !== undefined),
    structuralSharing: false,
    ...caching(isLive),
    staleTime: 0,
  });
  const { data, isPlaceholderData, isError, refetch } = query;
  const isLoadingOlder = !!data?.rest && data.read < limit && !isPlaceholderData && !isError;
  useEffect(() => {
    if (data && isLoadingOlder && !isPaused) void refetch({ cancelRefetch: false });
  }, [data, isLoadingOlder, isPaused, refetch]);
  return { query, isLoadingOlder };
}
