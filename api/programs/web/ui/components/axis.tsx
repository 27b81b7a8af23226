// A time axis in UTC, whose labels suit any range from years to milliseconds.

import { scaleUtc } from "d3-scale";
import { DAY, MINUTE, SECOND } from "../format";

const TICKS = 6;

export function Axis({ start, end }: { start: number; end: number }) {
  const scale = scaleUtc([start, end], [0, 100]);
  const ticks = scale.ticks(TICKS).filter((tick) => scale(tick) > 3 && scale(tick) < 97);
  const step = Number(ticks[1]) - Number(ticks[0]);
  const [from, to] = step >= DAY ? [0, 10] : [11, step >= MINUTE ? 16 : step >= SECOND ? 19 : 23];
  return (
    <div className="axis" aria-hidden>
      {ticks.map((tick) => (
        <span key={Number(tick)} style={{ left: `${scale(tick)}%` }}>
          {Number(tick) % DAY === 0 ? tick.toISOString().slice(0, 10) : tick.toISOString().slice(from, to)}
        </span>
      ))}
    </div>
  );
}
