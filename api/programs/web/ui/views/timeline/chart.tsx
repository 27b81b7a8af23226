// The timeline's lanes. People's acts are diamonds above a lane's line, and controllers' changes are dots on it.

import { useVirtualizer } from "@tanstack/react-virtual";
import { scaleUtc } from "d3-scale";
import { select } from "d3-selection";
import { type D3ZoomEvent, zoom, zoomIdentity } from "d3-zoom";
import { type KeyboardEvent, type RefObject, useEffect, useEffectEvent, useRef, useState } from "react";
import { type Lane, MARK_TYPES, type Mark } from "../../api/marks";
import { Axis } from "../../components/axis";
import { Gaps } from "../../components/gaps";
import { ObjectLink } from "../../components/link";
import { Notice } from "../../components/states";
import { visible } from "../../format";
import { useParams } from "../../state/location";
import { type Range, setRange } from "../../state/range";
import { useThrottle } from "../../state/throttle";

const LANE_HEIGHT = 48;
/** Marks that fall into one of so many columns are drawn as one. */
const COLUMNS = 100;

type Span = [start: number, end: number];

/** Pans and zooms. Each gesture starts from the identity transform, because the range also changes by other means. */
function useGestures(area: RefObject<HTMLElement | null>, ruler: RefObject<HTMLElement | null>, range: Range): Span {
  const [moved, setMoved] = useState<Span>();
  const throttle = useThrottle();
  const scaleNow = useEffectEvent(() => {
    const left = ruler.current?.offsetLeft ?? 0;
    return scaleUtc([range.start, range.end], [left, left + (ruler.current?.offsetWidth ?? 1)]);
  });
  useEffect(() => {
    if (!area.current) return;
    const element = select(area.current);
    let scale = scaleNow();
    const behaviour = zoom<HTMLElement, unknown>()
      .clickDistance(4)
      .wheelDelta((event: WheelEvent) => -Math.max(-60, Math.min(60, event.deltaY)) / 100)
      .filter((event: MouseEvent) => (event.type === "wheel" ? event.ctrlKey || event.metaKey : event.button === 0))
      .on("start", () => {
        scale = scaleNow();
      })
      .on("zoom", ({ transform }: D3ZoomEvent<HTMLElement, unknown>) => {
        const [start = 0, end = 0] = transform.rescaleX(scale).domain().map(Number);
        setMoved([start, Math.max(end, start + 1)]);
        throttle(() => setRange(start, end));
      })
      .on("end", () => {
        element.property("__zoom", zoomIdentity);
        setMoved(undefined);
      });
    element.call(behaviour).on("dblclick.zoom", null);
    return () => void element.on(".zoom", null);
  }, [area, throttle]);
  return moved ?? [range.start, range.end];
}

interface Props {
  lanes: Lane[];
  range: Range;
  /** Before this time, not all changes were loaded. */
  partialBefore?: number;
  onSelect: (marks: Mark[]) => void;
}

export function Chart({ lanes: all, range, partialBefore, onSelect }: Props) {
  const [area, ruler, scroller] = [useRef<HTMLElement>(null), useRef<HTMLDivElement>(null), useRef<HTMLDivElement>(null)];
  const [start, end] = useGestures(area, ruler, range);
  const percent = scaleUtc([start, end], [0, 100]).clamp(true);
  // The present is polled, so a new mark may be a little later than the range's end.
  const isShown = ({ time }: Mark) => time >= start && (time <= end || (range.follows && end === range.end));
  const lanes = all.filter((lane) => lane.marks.some(isShown));
  const virtualizer = useVirtualizer({
    count: lanes.length,
    getScrollElement: () => scroller.current,
    estimateSize: () => LANE_HEIGHT,
    overscan: 4,
  });
  const { moment } = range;
  return (
    <section className="timeline card" aria-label="Timeline" ref={area}>
      <div className="ruler" ref={ruler}>
        <Axis start={start} end={end} />
        <Gaps start={start} end={end} />
        {partialBefore && <div className="partial" style={{ width: `${percent(partialBefore)}%` }} />}
        {moment && moment >= start && moment <= end && <div className="playhead" style={{ left: `${percent(moment)}%` }} />}
      </div>
      <div className="lanes" ref={scroller}>
        {lanes.length === 0 && <Notice title="Nothing that matches happened in this range" />}
        <ul style={{ height: virtualizer.getTotalSize() }}>
          {virtualizer.getVirtualItems().map(({ index, start: top }) => {
            const lane = lanes[index];
            if (!lane) return null;
            return (
              <li key={lane.id} style={{ top, height: LANE_HEIGHT }} aria-label={visible(`${lane.kind} ${lane.name}`)}>
                <div className="name">
                  {lane.key ? <ObjectLink of={lane.key}>{lane.name}</ObjectLink> : <span>{visible(lane.name)}</span>}
                  <small>{lane.namespace ? `${lane.kind} in ${lane.namespace}` : lane.kind}</small>
                </div>
                <Marks
                  marks={lane.marks.filter(isShown)}
                  percent={percent}
                  column={(end - start) / COLUMNS}
                  onSelect={onSelect}
                />
              </li>
            );
          })}
        </ul>
      </div>
    </section>
  );
}

/** A lane is one stop for the Tab key, and the arrow keys move between its marks. */
function moveFocus(event: KeyboardEvent<HTMLElement>) {
  const { previousElementSibling, nextElementSibling } = event.currentTarget;
  const next = event.key === "ArrowLeft" ? previousElementSibling : event.key === "ArrowRight" ? nextElementSibling : null;
  if (next instanceof HTMLElement) next.focus();
}

interface MarksProps extends Pick<Props, "onSelect"> {
  marks: Mark[];
  percent: (time: number) => number;
  /** In milliseconds. */
  column: number;
}

function Marks({ marks, percent, column, onSelect }: MarksProps) {
  const selected = Number(useParams().change);
  const groups = new Map<string, Mark[]>();
  for (const mark of marks.toSorted((a, b) => a.revision - b.revision)) {
    const id = `${Math.floor(mark.time / column)} ${mark.byPerson}`;
    const group = groups.get(id) ?? [];
    groups.set(id, group);
    group.push(mark);
  }
  return (
    <div className="marks">
      {[...groups.values()].map((group, index) => {
        const [mark] = group.sort((a, b) => MARK_TYPES.indexOf(a.type) - MARK_TYPES.indexOf(b.type));
        if (!mark) return null;
        const others = group.length > 1 ? `, and ${group.length - 1} more` : "";
        const label = visible(`${mark.type} by ${mark.actor} at ${mark.when}: ${mark.text}${others}`);
        return (
          <button
            type="button"
            key={mark.revision}
            className={`mark ${mark.type}${mark.byPerson ? " person" : ""}`}
            style={{ left: `${percent(mark.time)}%` }}
            title={label}
            aria-label={label}
            aria-current={group.some(({ revision }) => revision === selected)}
            tabIndex={index === groups.size - 1 ? 0 : -1}
            onKeyDown={moveFocus}
            onClick={() => onSelect(group)}
          />
        );
      })}
    </div>
  );
}
