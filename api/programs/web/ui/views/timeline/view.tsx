// The timeline: its filters, its marks and bands, and the selected change or period.

import { useMemo, useState } from "react";
import { isOutage, PERIOD_TYPES, useBands, withBands } from "../../api/bands";
import { keyText, resourceOf, useKind } from "../../api/kinds";
import { lanesOf, MARK_TYPES, type Mark } from "../../api/marks";
import { useMarks } from "../../api/timeline";
import { ChangePanel } from "../../components/change-panel";
import { CheckField, SelectField, TextField } from "../../components/fields";
import { LongName } from "../../components/long-name";
import { KindField, UserField } from "../../components/object-fields";
import { FindField, hasName } from "../../components/row-filter";
import { ACTS_MAX } from "../../components/slider";
import { Failure, Loaded } from "../../components/states";
import { NotSeen } from "../../components/unseen";
import { clock, count, visible } from "../../format";
import { changeParams } from "../../state/change";
import { setParams, useParams } from "../../state/location";
import { useRange, zoom } from "../../state/range";
import { Explanation } from "./band";
import { Chart } from "./chart";

/** Controllers' changes that are read before the user is asked. */
const DETAILS_STEP = 2000;
const NEIGHBOURS_MAX = 50;
const LANES: [string, string][] = [
  ["workload", "workloads"],
  ["node", "nodes"],
];

export function Timeline() {
  const { ns, resource, user, labels, lanes: by, change, unwell, find, of, namespace = "", name } = useParams();
  const range = useRange();
  const [steps, setSteps] = useState(1);
  const [neighbours, setNeighbours] = useState<Mark[]>([]);
  const filter = { namespace: ns, resource, user, labelSelector: labels };
  // People's acts are few, and are searched apart so that they reach further back.
  const acts = useMarks(filter, range, steps * ACTS_MAX);
  const details = useMarks({ ...filter, unfold: true, objects: true }, range, steps * DETAILS_STEP);
  const [actMarks, detailMarks] = [acts.query.data?.marks, details.query.data?.marks];
  const marked = useMemo(() => {
    const unique = new Map([...(actMarks ?? []), ...(detailMarks ?? [])].map((mark) => [mark.revision, mark]));
    return lanesOf([...unique.values()], by === "node" ? "node" : "workload");
  }, [actMarks, detailMarks, by]);
  const health = useBands(range);
  const kind = useKind(resource, ns).data;
  const bands = health.data?.pages.flatMap((page) => page.items) ?? [];
  const all = withBands(marked, bands, range, ({ key }) => {
    const isOfKind = (!resource || (!!kind && key.resource === resourceOf(kind))) && (by !== "node" || key.resource === "nodes");
    return isOfKind && !user && !labels;
  });
  const lanes = all.filter((lane) => hasName(lane.name, find) && (!unwell || lane.periods.some(isOutage)));
  const [actsFrom, detailsFrom] = [acts, details].map(({ query: { data } }) => {
    const from = data?.rest ? (data.reachedBack ?? range.end) : undefined;
    return from && from > range.start ? from : undefined;
  });
  const isLoading = acts.isLoadingOlder || details.isLoadingOlder;
  const select = (marks: Mark[]) => {
    setNeighbours(marks);
    if (marks[0]) setParams(changeParams(marks[0].revision, marks[0].key));
  };
  return (
    <>
      <div className="toolbar">
        <h1>Timeline</h1>
        <SelectField label="Lanes" name="lanes" options={LANES} />
        <KindField />
        <FindField />
        <UserField />
        <TextField label="Labels" name="labels" placeholder="app=web" />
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
        <Loaded query={details.query} what="the timeline">
          {() => (
            <>
              <Chart lanes={lanes} range={range} partialBefore={detailsFrom} onSelect={select} />
              {acts.query.error && <Failure error={acts.query.error} />}
              {health.error && <Failure error={health.error} />}
              <NotSeen of={health.data?.pages[0]?.unseen} />
              <Legend />
              {health.hasNextPage && (
                <p className="more">
                  The health of {count(bands.length, "object")} is shown.
                  <button type="button" disabled={health.isFetchingNextPage} onClick={() => health.fetchNextPage()}>
                    Load more
                  </button>
                </p>
              )}
              {(detailsFrom || actsFrom) && (
                <p className="more" role="status">
                  {isLoading && "Loading earlier changes…"}
                  {!isLoading && detailsFrom && `Controllers' changes are shown from ${clock(detailsFrom)}. `}
                  {!isLoading && actsFrom && `People's acts are shown from ${clock(actsFrom)}. `}
                  {!isLoading && "Zoom in or filter to see earlier ones."}
                  <button type="button" disabled={isLoading} onClick={() => setSteps(steps + 1)}>
                    Load earlier
                  </button>
                </p>
              )}
            </>
          )}
        </Loaded>
        {!change && of && name ? (
          <Explanation key={`${of}/${namespace}/${name}`} of={{ resource: of, namespace, name }} />
        ) : (
          <ChangePanel>
            {neighbours.length > 1 && neighbours.some(({ revision }) => String(revision) === change) && (
              <Neighbours marks={neighbours} />
            )}
          </ChangePanel>
        )}
      </div>
    </>
  );
}

function Legend() {
  return (
    <p className="legend">
      <span>
        <i className="mark person change" /> a person
      </span>
      <span>
        <i className="mark change" /> a controller or node
      </span>
      {MARK_TYPES.filter((type) => type !== "change").map((type) => (
        <span key={type}>
          <i className={`mark ${type}`} /> {type}
        </span>
      ))}
      {PERIOD_TYPES.map((type) => (
        <span key={type}>
          <i className={`period ${type}`} /> {type === "rollout" ? "rolling out" : type}
        </span>
      ))}
      <span className="aside">Click a period for its cause. Drag to pan.</span>
    </p>
  );
}

/** The other changes that the selected mark stands for. */
function Neighbours({ marks }: { marks: Mark[] }) {
  const { change } = useParams();
  return (
    <div className="neighbours">
      <h2>{count(marks.length, "change")} at this mark</h2>
      {marks.slice(0, NEIGHBOURS_MAX).map(({ revision, type, byPerson, text, key }) => (
        <button
          type="button"
          key={revision}
          aria-current={String(revision) === change}
          onClick={() => setParams(changeParams(revision, key))}
        >
          <i className={`mark ${type}${byPerson ? " person" : ""}`} /> <span title={visible(text)}>{visible(text)}</span>{" "}
          <small>
            <LongName text={keyText(key)} />
          </small>
        </button>
      ))}
      {marks.length > NEIGHBOURS_MAX && <p className="muted">Zoom in to see the others.</p>}
    </div>
  );
}
