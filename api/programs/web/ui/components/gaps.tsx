// Draws the periods in which a mirror did not record workloads, over a chart's lanes.

import { useQuery } from "@tanstack/react-query";
import { scaleUtc } from "d3-scale";
import { json } from "../api/client";
import type { Revision } from "../api/types";
import { clock, SECOND } from "../format";

const URL = "/reckon/v1/revision?cluster=true";
const DRAWN = /^(pods$|nodes$|apps\/|batch\/)/;

/** Undefined unless the server is a mirror. */
export function useMirrorGaps() {
  const query = useQuery({
    queryKey: ["gaps"],
    queryFn: ({ signal }) => json<Revision>(URL, { signal }),
    refetchInterval: ({ state }) => (state.data?.gaps ? 5 * SECOND : false),
  });
  return query.data?.gaps ?? undefined;
}

export function Gaps({ start, end }: { start: number; end: number }) {
  const percent = scaleUtc([start, end], [0, 100]).clamp(true);
  return useMirrorGaps()?.map(({ from, to, resources }) => {
    const [left, right] = [percent(Date.parse(from)), to ? percent(Date.parse(to)) : 100];
    if (left === right || (resources.length > 0 && !resources.some((it) => DRAWN.test(it)))) return null;
    const label = `Not recorded from ${clock(from)}${to ? ` to ${clock(to)}` : ""}`;
    return (
      <div
        key={`${label} ${resources}`}
        className="gap"
        role="img"
        aria-label={label}
        style={{ left: `${left}%`, width: `${right - left}%` }}
      >
        gap
      </div>
    );
  });
}
