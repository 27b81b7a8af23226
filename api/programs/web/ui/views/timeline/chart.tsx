// The timeline's lanes. Each has people's acts as diamonds, below them controllers' changes as dots, and below those its health.

import { useVirtualizer } from "@tanstack/react-virtual";
import { scaleUtc } from "d3-scale";
import { select } from "d3-selection";
import { type D3ZoomEvent, zoom, zoomIdentity } from "d3-zoom";
import { type KeyboardEvent, type RefObject, useEffect, useEffectEvent, useRef, useState } from "react";
import type { BandedLane } from "../../api/bands";
import { MARK_TYPES, type Mark } from "../../api/marks";
import { Axis } from "../../components/axis";
import { Gaps } from "../../components/gaps";
import { ObjectLink } from "../../components/link";
import { LongName } from "../../components/long-name";
import { Notice } from "../../components/states";
import { visible } from "../../format";
import { useParams } from "../../state/location";
import { type Range, setRange } from "../../state/range";
import { useThrottle } from "../../state/throttle";
import { Band } from "./band";

const LANE_HEIGHT = 64;
/** The least size of a target in WCAG 2.2. Marks that are closer are drawn as one. */
const MARK_PIXELS = 25;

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

function useWidth(element: RefObject<HTMLElement | null>): number {
  const [width, setWidth] = useState(1);
  useEffect(() => {
    const observer = new ResizeObserver(() => setWidth(element.current?.offsetWidth || 1));
    if (element.current) observer.observe(element.current);
    return () => observer.disconnect();
  }, [element]);
  return width;
}

function place({ kind, namespace, name, band }: BandedLane): string {
  const application = band && band.application !== name ? ` of ${band.application}` : "";
  return visible(`${kind}${application}${namespace && ` in ${namespace}`}`);
}

interface Props {
  lanes: BandedLane[];
  range: Range;
  /** Before this time, not all changes were loaded. */
  partialBefore?: number;
  onSelect: (marks: Mark[]) => void;
}

export function Chart({ lanes: all, range, partialBefore, onSelect }: Props) {
  const [area, ruler, scroller] = [useRef<HTMLElement>(null), useRef<HTMLDivElement>(null), useRef<HTMLDivElement>(null)];
  const [start, end] = useGestures(area, ruler, range);
  const percent = scaleUtc([start, end], [0, 100]).clamp(true);
  const width = useWidth(ruler);
  // The present is polled, so a new mark may be a little later than the range's end.
  const isShown = ({ time }: Mark) => time >= start && (time <= end || (range.follows && end === range.end));
  const lanes = all.filter((lane) => lane.periods.length > 0 || lane.marks.some(isShown));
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
                  {lane.key ? (
                    <ObjectLink of={lane.key}>{lane.name}</ObjectLink>
                  ) : (
                    <span>
                      <LongName text={lane.name} />
                    </span>
                  )}
                  <small>
                    <LongName text={place(lane)} />
                  </small>
                </div>
                {lane.band && <Band band={lane.band} periods={lane.periods} percent={percent} follows={range.follows} />}
                <Marks
                  marks={lane.marks.filter(isShown)}
                  percent={percent}
                  distance={(100 * MARK_PIXELS) / width}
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
  /** Between two marks of a row, in percent. */
  distance: number;
}

interface Group {
  /** In percent. */
  left: number;
  marks: Mark[];
}

function grouped({ marks, percent, distance }: MarksProps): Group[] {
  const groups: Group[] = [];
  const lastInRow = new Map<boolean, Group>();
  for (const mark of marks.toSorted((a, b) => a.revision - b.revision)) {
    const left = percent(mark.time);
    const last = lastInRow.get(mark.byPerson);
    if (last && left - last.left < distance) {
      last.marks.push(mark);
    } else {
      const group = { left, marks: [mark] };
      groups.push(group);
      lastInRow.set(mark.byPerson, group);
    }
  }
  return groups;
}

function Marks(props: MarksProps) {
  const selected = Number(useParams().change);
  const groups = grouped(props);
  return (
    <div className="marks">
      {groups.map(({ left, marks: group }, index) => {
        const [mark] = group.sort((a, b) => MARK_TYPES.indexOf(a.type) - MARK_TYPES.indexOf(b.type) || b.revision - a.revision);
        if (!mark) return null;
        const others = group.length > 1 ? `, and ${group.length - 1} more` : "";
        const label = visible(`${mark.type} by ${mark.actor} at ${mark.when}: ${mark.text}${others}`);
        return (
          <button
            type="button"
            key={mark.revision}
            className={mark.byPerson ? "person" : undefined}
            style={{ left: `${left}%` }}
            title={label}
            aria-label={label}
            aria-current={group.some(({ revision }) => revision === selected)}
            tabIndex={index === groups.length - 1 ? 0 : -1}
            onKeyDown={moveFocus}
            onClick={() => props.onSelect(group)}
          >
            <i className={`mark ${mark.type}${mark.byPerson ? " person" : ""}`} />
          </button>
        );
      })}
    </div>
  );
}
