// Loads the health of workloads and nodes over a range, and adds it to the timeline's lanes.

import { useInfiniteQuery } from "@tanstack/react-query";
import { MINUTE } from "../format";
import { serverNow } from "../state/live";
import { useParams } from "../state/location";
import type { Range } from "../state/range";
import { json, withQuery } from "./client";
import { NODES, resourceOf, WORKLOADS } from "./kinds";
import { idOf, type Lane, type Mark } from "./marks";
import { caching } from "./queries";
import { bounds } from "./timeline";
import type { HealthBand, HealthPage, HealthSpan } from "./types";

export const PERIOD_TYPES = ["healthy", "rollout", "degraded", "down"] as const;

export interface Period {
  type: string;
  start: number;
  end: number;
  span: HealthSpan;
}

export interface BandedLane extends Lane {
  band?: HealthBand;
  periods: Period[];
}

export const isOutage = ({ type }: Period) => type !== "healthy" && type !== "rollout";

export function useBands(range: Range) {
  const { since, until } = bounds(range);
  const isLive = range.follows || Date.parse(String(until)) > serverNow() - MINUTE;
  const search = { namespace: useParams().ns, from: since, to: isLive ? "" : until };
  return useInfiniteQuery({
    queryKey: ["health", search],
    queryFn: ({ signal, pageParam }) =>
      json<HealthPage>(withQuery("/reckon/v1/health", { ...search, continue: pageParam }), { signal }),
    initialPageParam: "",
    getNextPageParam: (page) => page.continue,
    enabled: range.isKnown,
    ...caching(isLive),
  });
}

/** The server judges a rollout by the workload's status alone. One in which a pod failed is an outage. */
function periodsOf(band: HealthBand, marks: Mark[], range: Range): Period[] {
  const failures = marks.filter(({ key, type }) => key.resource === "pods" && (type === "failure" || type === "restart"));
  const periods = band.spans.map((span) => {
    const start = Date.parse(span.from.time);
    const end = span.to ? Date.parse(span.to.time) : Math.max(range.end, start);
    // A pod may fail just before the workload's status reports the rollout.
    const hasFailure = failures.some(({ time }) => time >= start - 1000 && (!span.to || time <= end));
    return { type: span.rollout && !hasFailure ? "rollout" : span.health, start, end, span };
  });
  return periods.filter(({ start, end }) => end >= range.start && (range.follows || start <= range.end));
}

function laneOf({ key }: HealthBand): Lane {
  const kind = [...WORKLOADS, NODES].find((kind) => resourceOf(kind) === key.resource)?.kind ?? key.resource;
  const subject = { kind, namespace: key.namespace, name: key.name };
  return { ...subject, id: idOf(subject), key, marks: [] };
}

/** `getsLane` says which bands are shown without any mark. The applications that were unhealthy for longest come first. */
export function withBands(
  lanes: Lane[],
  bands: HealthBand[],
  range: Range,
  getsLane: (band: HealthBand) => boolean,
): BandedLane[] {
  const all = new Map(lanes.map((lane): [string, BandedLane] => [lane.id, { ...lane, periods: [] }]));
  const application = ({ band }: BandedLane) => (band ? `${band.key.namespace}/${band.application}` : "");
  const downtimes = new Map<string, number>();
  for (const band of bands) {
    const empty = laneOf(band);
    const known = all.get(empty.id) ?? (getsLane(band) ? empty : undefined);
    if (!known) continue;
    const lane = { ...known, band, periods: periodsOf(band, known.marks, range) };
    all.set(lane.id, lane);
    const downtime = lane.periods.filter(isOutage).reduce((sum, { start, end }) => sum + end - start, 0);
    downtimes.set(application(lane), (downtimes.get(application(lane)) ?? 0) + downtime);
  }
  const downtime = (lane: BandedLane) => downtimes.get(application(lane)) ?? 0;
  return [...all.values()].sort((one, other) => downtime(other) - downtime(one));
}
