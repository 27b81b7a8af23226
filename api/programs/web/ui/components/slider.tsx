// The time slider, which sets the moment for every view. People's acts are marked on its track.

import { useIsFetching, useMutation } from "@tanstack/react-query";
import { scaleUtc } from "d3-scale";
import { useState } from "react";
import { firstChange } from "../api/queries";
import { useMarks } from "../api/timeline";
import { clock, duration, iso, isRevision, SECOND } from "../format";
import { serverNow, useLive } from "../state/live";
import { setParams, useParams } from "../state/location";
import { PRESENT, type Range, SPANS, setRange, useRange } from "../state/range";
import { useThrottle } from "../state/throttle";
import { Axis } from "./axis";
import { TextField } from "./fields";

const STEPS = 1000;
/** The server's clock is known only this well. */
const FUTURE_MIN_MS = 3 * SECOND;
export const ACTS_MAX = 2000;

export function Slider() {
  const { at = "", ns } = useParams();
  const { now, revision } = useLive();
  const range = useRange();
  const { start, end, moment } = range;
  const [dragged, setDragged] = useState<number>();
  const throttle = useThrottle();
  const scale = scaleUtc([start, end], [0, STEPS]).clamp(true);
  const move = (step: number) => {
    const time = Math.max(scale.invert(step).getTime(), range.oldest ?? 0);
    const isPresent = step === STEPS && (range.follows || end > serverNow() - (end - start) / 10);
    // The range stops following the present, or it would slide away under the thumb.
    const params = isPresent ? PRESENT : { at: iso(time), span: end - start, end: iso(end) };
    setDragged(step);
    throttle(() => {
      setParams(params, true);
      setDragged(undefined);
    });
  };
  const jump = useMutation({
    mutationFn: async (direction: "newest" | "oldest") => {
      const after = isRevision(at) ? Number(at) + 1 : iso((moment ?? now) + 1);
      const bound = direction === "newest" ? { before: at } : { since: after };
      const change = await firstChange({ namespace: ns, order: direction, byUsers: true, summarize: true, ...bound });
      const time = Date.parse(change?.time ?? "");
      if (change) setParams({ at: change.revision, ...(time < start || time > end ? { end: "" } : {}) });
      else if (direction === "oldest") setParams(PRESENT);
    },
  });
  const ago = moment ? `, ${duration(Math.max(0, now - moment))} ago` : "";
  // The field refuses such a time, but a link may have one.
  const isFuture = !isRevision(at) && (moment ?? 0) > serverNow() + FUTURE_MIN_MS;
  return (
    <section className={at ? "slider past" : "slider"} aria-label="Time">
      <div className="readout">
        <strong>{isFuture ? "The future" : at ? `The past${ago}` : "The present"}</strong>
        <span>{at ? moment && `${clock(moment)} UTC` : revision > 0 && `revision ${revision}`}</span>
      </div>
      <button type="button" aria-label="Previous act" title="Previous act of a person" onClick={() => jump.mutate("newest")}>
        ‹
      </button>
      <div className="track">
        <Acts range={range} />
        <input
          type="range"
          aria-label="Moment"
          aria-valuetext={moment ? `${clock(moment)} UTC` : "the present"}
          max={STEPS}
          step={end - start < STEPS ? STEPS / 10 : 1}
          value={dragged ?? (moment ? Math.round(scale(moment)) : STEPS)}
          onChange={({ target }) => move(target.valueAsNumber)}
        />
        <Axis start={start} end={end} />
      </div>
      <button
        type="button"
        aria-label="Next act"
        title="Next act of a person"
        disabled={!at}
        onClick={() => jump.mutate("oldest")}
      >
        ›
      </button>
      <SpanSelect range={range} />
      <TextField label="Go to" name="at" placeholder="revision, time or 10m" isMoment clears={["end"]} />
      <button type="button" className="live" aria-pressed={!at && range.follows} onClick={() => setParams(PRESENT)}>
        Live
      </button>
    </section>
  );
}

function Acts({ range }: { range: Range }) {
  // A search of a long range keeps the server busy, so the view's own reads go first.
  const isViewLoading = useIsFetching({ predicate: ({ queryKey }) => queryKey[0] !== "marks" }) > 0;
  const { query } = useMarks({ namespace: useParams().ns }, range, ACTS_MAX, isViewLoading);
  const scale = scaleUtc([range.start, range.end], [0, 200]);
  const acts = query.data?.marks.filter(({ byPerson, time }) => byPerson && time >= range.start && time <= range.end);
  const places = new Set(acts?.map(({ time }) => Math.round(scale(time))));
  return (
    <div className="acts">
      {[...places].map((place) => (
        <i key={place} style={{ left: `${place / 2}%` }} />
      ))}
    </div>
  );
}

function SpanSelect({ range }: { range: Range }) {
  const span = range.end - range.start;
  const change = (span: number) => {
    const end = range.moment ? range.moment + span / 2 : serverNow();
    setRange(end - span, end);
  };
  return (
    <label className="field">
      <span>Range</span>
      <select value={span} onChange={({ target }) => change(Number(target.value))}>
        {[...new Set([...SPANS, span])]
          .sort((a, b) => a - b)
          .map((span) => (
            <option key={span} value={span}>
              {duration(span)}
            </option>
          ))}
      </select>
    </label>
  );
}
