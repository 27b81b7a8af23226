// The slider's moment, and the range of time that the slider and the timeline cover.

import { useQuery } from "@tanstack/react-query";
import { caching, firstChange } from "../api/queries";
import { DAY, HOUR, iso, isRevision, MINUTE } from "../format";
import { serverNow, useLive } from "./live";
import { setParams, useParams } from "./location";

export const SPANS = [MINUTE, 5 * MINUTE, 15 * MINUTE, HOUR, 6 * HOUR, DAY, 7 * DAY, 30 * DAY, 90 * DAY, 365 * DAY];
const SPAN_MIN = 10;
const SPAN_MAX = 3650 * DAY;

export interface Range {
  start: number;
  end: number;
  /** Whether the end is the present, and moves with it. */
  follows: boolean;
  /** The time of the slider's moment; undefined in the present. */
  moment?: number;
  /** The time of the oldest change that the user can read. */
  oldest?: number;
  /** False until `oldest` and `moment` are known, on which the range depends. */
  isKnown: boolean;
}

/** The time of the first change that a search finds; 0 if it finds none. */
function useTimeOf(query: Record<string, string>, enabled: boolean) {
  return useQuery({
    queryKey: ["time", query],
    queryFn: async ({ signal }) => Date.parse((await firstChange({ ...query, unfold: true }, signal))?.time ?? "") || 0,
    enabled,
    ...caching(false),
  });
}

export function useRange(): Range {
  const { at = "", ...params } = useParams();
  const { now } = useLive();
  const first = useTimeOf({ order: "oldest" }, true);
  const ofRevision = useTimeOf({ until: at }, isRevision(at));
  const oldest = first.data || undefined;
  const moment = (isRevision(at) ? ofRevision.data : Date.parse(at)) || undefined;
  const age = Math.min(HOUR, now - (oldest ?? 0));
  const span = clampSpan(Number(params.span) || (SPANS.find((span) => span >= age) ?? HOUR));
  let pinned = Date.parse(params.end ?? "") || undefined;
  if (!pinned && moment && moment < now - span) pinned = moment + Math.round(span / 2);
  const end = pinned ?? now;
  const isKnown = !first.isPending && !(isRevision(at) && ofRevision.isPending);
  return { start: end - span, end, follows: !pinned, moment, oldest, isKnown };
}

const clampSpan = (span: number) => Math.round(Math.min(SPAN_MAX, Math.max(SPAN_MIN, span)));

/** A range that reaches the present follows it. */
export function setRange(start: number, end: number) {
  const span = clampSpan(end - start);
  setParams({ span, end: end >= serverNow() - span / 100 ? "" : iso(Math.round(end)) }, true);
}

/** Keeps the moment in its place, or the present if there is none. */
export function zoom(range: Range, factor: number) {
  const { start, end, moment, follows } = range;
  const inside = moment && moment >= start && moment <= end ? moment : undefined;
  const centre = inside ?? (follows ? serverNow() : (start + end) / 2);
  setRange(centre - (centre - start) * factor, centre + (end - centre) * factor);
}

export const PRESENT = { at: "", end: "" };
