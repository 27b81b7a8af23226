// The graph around one event: the chain of its causes, and the tree of its effects.

import { useQuery } from "@tanstack/react-query";
import { stratify } from "d3-hierarchy";
import { json, withQuery } from "../api/client";
import { keyText } from "../api/kinds";
import { cachingCostly, MASKED } from "../api/queries";
import type { Chain, Effects, Key, LogEvent } from "../api/types";
import { ChangePanel } from "../components/change-panel";
import { CheckField } from "../components/fields";
import { ActorName } from "../components/labels";
import { LongName } from "../components/long-name";
import { Loaded } from "../components/states";
import { duration, visible } from "../format";
import { changeParams } from "../state/change";
import { setParams, useParams } from "../state/location";
import { useRange } from "../state/range";

const EFFECTS_MAX = 500;
const [WIDTH, HEIGHT, GAP_X, GAP_Y] = [236, 68, 36, 12];

interface Step extends LogEvent {
  key?: Key | null;
  parent?: number;
  others?: number;
}

async function load(revision: string, signal: AbortSignal) {
  const url = withQuery("/reckon/v1/effects", { revision, limit: EFFECTS_MAX });
  const { items, cut } = await json<Effects>(url, { signal });
  const [root, key] = [items[0], items[0]?.changes[0]?.key];
  const hasCause = key && !!root?.cause.revision;
  const why = hasCause ? await json<Chain>(withQuery("/reckon/v1/why", { ...key, revision, ...MASKED }), { signal }) : undefined;
  const causes: Step[] = why?.chain.slice(1).map((link, index) => ({ ...link, parent: why.chain[index + 2]?.revision })) ?? [];
  const effects = items.map(
    (item): Step => ({
      ...item,
      parent: item.parent ?? causes[0]?.revision,
      key: item.changes[0]?.key,
      others: item.changeCount - 1 - item.changes.slice(1).filter(({ key }) => key.resource === "events").length,
    }),
  );
  return { root: root?.revision ?? 0, steps: [...causes, ...effects], isCut: !!cut, isRooted: why?.complete ?? true };
}

/** Leaves out the status reports among the effects. What they caused hangs from their own cause. */
function withoutReports(steps: Step[], root: number): Step[] {
  const replaced = new Map<number | undefined, number | undefined>();
  return steps.flatMap((step) => {
    const parent = replaced.get(step.parent) ?? step.parent;
    const isReport = step.intent === "Status" || step.key?.resource === "events";
    if (!isReport || step.revision <= root) return [{ ...step, parent }];
    replaced.set(step.revision, parent);
    return [];
  });
}

export function Causes() {
  const { revision = "", reports } = useParams();
  const query = useQuery({
    queryKey: ["causes", revision],
    queryFn: ({ signal }) => load(revision, signal),
    // Effects may still follow.
    ...cachingCostly(true),
  });
  return (
    <>
      <div className="toolbar">
        <h1>Causes and effects of revision {revision}</h1>
        <CheckField label="Status reports and Events" name="reports" />
      </div>
      <div className="with-panel">
        <Loaded query={query} what="causes and effects">
          {({ root, steps, isCut, isRooted }) => (
            <>
              <Graph root={root} steps={reports ? steps : withoutReports(steps, root)} />
              <p className="more">
                Causes are to the left of their effects. Those after the slider's moment are dashed.
                {!isRooted && " Earlier causes are pruned, or you may not read them."}
                {isCut && " There may be more effects than are shown."}
              </p>
            </>
          )}
        </Loaded>
        <ChangePanel />
      </div>
    </>
  );
}

function Graph({ root, steps }: { root: number; steps: Step[] }) {
  const { moment = Number.POSITIVE_INFINITY } = useRange();
  const tree = stratify<Step>()
    .id((step) => String(step.revision))
    .parentId((step) => step.parent?.toString())(steps);
  // A first effect is level with its cause, so that the graph begins at the top left however large it is.
  let row = 0;
  tree.eachBefore((node) => {
    if (node.parent && node.parent.children?.[0] !== node) row++;
    [node.x, node.y] = [node.depth * (WIDTH + GAP_X), row * (HEIGHT + GAP_Y)];
  });
  const size = { width: (tree.height + 1) * (WIDTH + GAP_X) - GAP_X, height: (row + 1) * (HEIGHT + GAP_Y) - GAP_Y };
  const began = Date.parse(tree.data.time);
  return (
    <div className="graph card">
      <div style={size}>
        <svg {...size} role="presentation">
          {tree.links().map(({ source: { x = 0, y = 0 }, target }) => (
            <path
              key={target.id}
              d={`M${x + WIDTH},${y + HEIGHT / 2} h${GAP_X / 2} V${(target.y ?? 0) + HEIGHT / 2} H${target.x}`}
            />
          ))}
        </svg>
        {tree.descendants().map(({ data: step, x, y }) => (
          <button
            type="button"
            key={step.revision}
            className={Date.parse(step.time) > moment ? "later" : undefined}
            aria-current={step.revision === root}
            title={visible(step.intentText)}
            style={{ left: x, top: y, width: WIDTH, height: HEIGHT }}
            onClick={() => setParams(changeParams(step.revision, step.key))}
          >
            <span className="row">
              <ActorName actor={step.actor} />
              <small>+{duration(Date.parse(step.time) - began)}</small>
            </span>
            <strong>{visible(step.intentText)}</strong>
            <small className="subject">
              {step.key ? <LongName text={keyText(step.key)} /> : visible(step.happened)}
              {(step.others ?? 0) > 0 && <span>and {step.others} more</span>}
            </small>
          </button>
        ))}
      </div>
    </div>
  );
}
