// A band of health for each workload and node, grouped by application. A click on a period explains it.

import { useInfiniteQuery } from "@tanstack/react-query";
import { scaleUtc } from "d3-scale";
import { json, withQuery } from "../api/client";
import { keyText } from "../api/kinds";
import { caching, useGet } from "../api/queries";
import { bounds } from "../api/timeline";
import type { Chain, HealthBand, HealthPage, HealthSpan, Key } from "../api/types";
import { Axis } from "../components/axis";
import { ChangePanel } from "../components/change-panel";
import { DiagnosisFacts } from "../components/diagnosis";
import { CheckField } from "../components/fields";
import { Gaps } from "../components/gaps";
import { actorText } from "../components/labels";
import { ObjectLink } from "../components/link";
import { Loaded, Notice } from "../components/states";
import { NotSeen } from "../components/unseen";
import { duration, iso, MINUTE, visible, when } from "../format";
import { serverNow } from "../state/live";
import { setParams, useParams } from "../state/location";
import { type Range, useRange, zoom } from "../state/range";

/** A narrower period has no room for its length. */
const LABEL_PERCENT_MIN = 9;

const startOf = (span: HealthSpan) => Date.parse(span.from.time);
const endOf = (span: HealthSpan, range: Range) => (span.to ? Date.parse(span.to.time) : Math.max(range.end, startOf(span)));
const spansIn = (band: HealthBand, range: Range) =>
  band.spans.filter((span) => endOf(span, range) >= range.start && (range.follows || startOf(span) <= range.end));

function useBands(range: Range) {
  const { since, until } = bounds(range);
  const isLive = range.follows || Date.parse(String(until)) > serverNow() - MINUTE;
  const search = { namespace: useParams().ns, from: since, to: isLive ? "" : until };
  return useInfiniteQuery({
    queryKey: ["health", search],
    queryFn: ({ signal, pageParam }) => json<HealthPage>(withQuery("/reckon/v1/health", { ...search, ...pageParam }), { signal }),
    initialPageParam: { skip: 0, continue: "" },
    getNextPageParam: (page) => (page.next ? { skip: page.next, continue: page.continue ?? "" } : undefined),
    enabled: range.isKnown,
    ...caching(isLive),
  });
}

/** The applications that were unhealthy for longest come first. */
function grouped(bands: HealthBand[], range: Range, onlyUnwell: boolean): [string, HealthBand[]][] {
  const unwell = (band: HealthBand) => spansIn(band, range).filter(({ health }) => health !== "healthy");
  const groups = new Map<string, HealthBand[]>();
  for (const band of bands.filter((band) => (onlyUnwell ? unwell(band) : spansIn(band, range)).length > 0)) {
    const name = band.key.resource === "nodes" ? "Nodes" : `${band.application} in ${band.key.namespace}`;
    groups.set(name, [...(groups.get(name) ?? []), band]);
  }
  const downtime = (own: HealthBand[]) => own.flatMap(unwell).reduce((sum, span) => sum + endOf(span, range) - startOf(span), 0);
  return [...groups].sort(([, one], [, other]) => downtime(other) - downtime(one));
}

export function HealthView() {
  const { unwell, change, resource, namespace = "", name } = useParams();
  const range = useRange();
  const query = useBands(range);
  const groups = grouped(query.data?.pages.flatMap((page) => page.items) ?? [], range, !!unwell);
  const { start, end, moment } = range;
  return (
    <>
      <div className="toolbar">
        <h1>Health</h1>
        <CheckField label="Only with outages" name="unwell" />
        <div className="actions">
          <button type="button" onClick={() => zoom(range, 1 / 3)}>
            Zoom in
          </button>
          <button type="button" onClick={() => zoom(range, 3)}>
            Zoom out
          </button>
        </div>
      </div>
      <div className="with-panel">
        <Loaded query={query} what="the health">
          {() => (
            <>
              <section className="timeline bands card" aria-label="Health">
                <div className="ruler">
                  <Axis start={start} end={end} />
                  <Gaps start={start} end={end} />
                  {moment && moment >= start && moment <= end && (
                    <div className="playhead" style={{ left: `${(100 * (moment - start)) / (end - start)}%` }} />
                  )}
                </div>
                <div className="lanes">
                  {groups.length === 0 && <Notice title="No workloads or nodes match in this range" />}
                  {groups.map(([title, bands]) => (
                    <section key={title} aria-label={title}>
                      <h2>{visible(title)}</h2>
                      <ul>
                        {bands.map((band) => (
                          <Band key={keyText(band.key)} band={band} range={range} />
                        ))}
                      </ul>
                    </section>
                  ))}
                </div>
              </section>
              <NotSeen of={query.data?.pages[0]?.unseen} />
              <p className="legend">
                {["healthy", "degraded", "down"].map((health) => (
                  <span key={health}>
                    <i className={`period ${health}`} /> {health}
                  </span>
                ))}
                <span>
                  <i className="mark person" /> a user's change
                </span>
                <span className="aside">Click a period to see its cause.</span>
                {query.hasNextPage && (
                  <button type="button" disabled={query.isFetchingNextPage} onClick={() => query.fetchNextPage()}>
                    Load more
                  </button>
                )}
              </p>
            </>
          )}
        </Loaded>
        {!change && resource && name ? (
          <Explanation key={`${resource}/${namespace}/${name}`} of={{ resource, namespace, name }} />
        ) : (
          <ChangePanel />
        )}
      </div>
    </>
  );
}

function Band({ band, range }: { band: HealthBand; range: Range }) {
  const percent = scaleUtc([range.start, range.end], [0, 100]).clamp(true);
  const changes = band.changes.filter(
    ({ time }) => Date.parse(time) >= range.start && (range.follows || Date.parse(time) <= range.end),
  );
  return (
    <li aria-label={keyText(band.key)}>
      <div className="name">
        <ObjectLink of={band.key} />
      </div>
      <div className="marks">
        {band.truncated && <small>Too many versions; move the range to see earlier ones.</small>}
        {spansIn(band, range).map((span) => {
          const [from, to] = [startOf(span), endOf(span, range)];
          const length = `${span.health} ${duration(to - from)}`;
          const label = visible(`${length} from ${when(span.from)}${span.symptom && `: ${span.symptom}`}`);
          const width = percent(to) - percent(from);
          // At its ends, the fault has not shown yet or is being repaired.
          const at = !span.to && range.follows ? "" : iso(Math.floor((from + to) / 2));
          return (
            <button
              type="button"
              key={span.from.revision}
              className={`period ${span.health}`}
              style={{ left: `${percent(from)}%`, width: `${width}%` }}
              title={label}
              aria-label={label}
              onClick={() => setParams({ ...band.key, at, change: "" })}
            >
              {span.health !== "healthy" && width >= LABEL_PERCENT_MIN && length}
            </button>
          );
        })}
        {changes.map(({ revision, time, sourceTime, actor, intentText }) => {
          const label = visible(`${intentText} by ${actorText(actor)} at ${when({ time, sourceTime })}`);
          return (
            <button
              type="button"
              key={revision}
              className="mark person"
              style={{ left: `${percent(Date.parse(time))}%` }}
              title={label}
              aria-label={label}
              onClick={() => setParams({ change: revision })}
            />
          );
        })}
      </div>
    </li>
  );
}

function Explanation({ of }: { of: Key }) {
  const { at } = useParams();
  const query = useGet<Chain>("/reckon/v1/why", { ...of, at, diagnose: true }, !at);
  return (
    <aside className="panel card" aria-label="Diagnosis">
      <h2>
        <ObjectLink of={of} />
      </h2>
      <Loaded query={query} what="the diagnosis">
        {({ diagnosis }) => (diagnosis ? <DiagnosisFacts of={diagnosis} /> : <Notice title="It is not there at this moment" />)}
      </Loaded>
    </aside>
  );
}
