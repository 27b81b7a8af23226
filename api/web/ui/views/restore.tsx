// Restores an object or a namespace to the slider's moment: the dry run, a confirmation, the result, and its undoing.

import { useMutation, useQuery } from "@tanstack/react-query";
import { useRef } from "react";
import { ApiError, request, withQuery } from "../api/client";
import { keyText, masked } from "../api/kinds";
import { caching, firstChange } from "../api/queries";
import type { RestoreItem, RestoreLine, RestoreRequest, RestoreResult } from "../api/types";
import { FieldChanges } from "../components/diff";
import { KindField, TextField } from "../components/fields";
import { Badge, ChangeBadge } from "../components/labels";
import { Link, ObjectLink } from "../components/link";
import { Failure, Loaded, Notice } from "../components/states";
import { count, momentText, visible } from "../format";
import { setParams, useParams } from "../state/location";
import { PRESENT } from "../state/range";

const ITEMS_MAX = 200;

type Scope = { [Field in keyof Pick<RestoreRequest, "namespace" | "resource" | "name">]: string };
type Report = RestoreResult & { items: RestoreItem[] };

/** Asks for a stream of lines, which keeps the connection alive however long the restore takes. */
async function restore(scope: Scope, at: string, dryRun: boolean, signal?: AbortSignal): Promise<Report> {
  const url = withQuery("/reckon/v1/restore", { namespace: scope.namespace, lines: true });
  const text = await (await request(url, { body: { ...scope, at, dryRun } satisfies RestoreRequest, signal })).text();
  const lines: RestoreLine[] = text.split("\n").flatMap((line) => (line.trim() ? [JSON.parse(line)] : []));
  const last = lines.at(-1);
  if (last && "error" in last) {
    const { code, message } = last.error as { code: number; message: string };
    throw new ApiError(code, message);
  }
  if (!last || !("left" in last)) throw new ApiError(0, "the connection broke during the restore");
  return { ...last, items: lines.flatMap((line) => ("done" in line ? line.items : [])) };
}

const scopeText = ({ namespace, resource, name }: Scope) =>
  resource && name
    ? keyText({ resource, name, namespace: "" }) + (namespace ? ` in ${namespace}` : "")
    : `the namespace ${namespace}`;

export function Restore() {
  const { at, ns, namespace = ns, resource, name } = useParams();
  const scope = { namespace, resource, name };
  // Without a namespace or a name, the route would restore the whole cluster.
  const isComplete = resource || name ? resource && name : namespace;
  return (
    <>
      <div className="toolbar">
        <h1>Restore</h1>
        <KindField />
        <TextField label="Name" name="name" />
        <TextField label="To (the slider)" name="at" placeholder="revision, time or 10m" isMoment clears={["end"]} />
      </div>
      {!isComplete ? (
        <Notice title="Choose what to restore">
          <p>Enter a namespace at the top of the page. For one object, also enter its kind and name.</p>
        </Notice>
      ) : !at ? (
        <Notice title="Choose a moment">
          <p>Move the slider to the moment that {scopeText(scope)} should return to. Nothing changes until you confirm.</p>
        </Notice>
      ) : (
        <Plan key={JSON.stringify([scope, at])} scope={scope} at={at} />
      )}
    </>
  );
}

function Plan({ scope, at }: { scope: Scope; at: string }) {
  const dialog = useRef<HTMLDialogElement>(null);
  const plan = useQuery({
    queryKey: ["dry run", scope, at],
    queryFn: ({ signal }) => restore(scope, at, true, signal),
    ...caching(false),
    gcTime: 0,
  });
  const run = useMutation({ mutationFn: (revision: number) => restore(scope, String(revision), false) });
  if (run.data) return <Result scope={scope} report={run.data} />;
  if (run.isPending) return <Notice title="Restoring… This may wait 30 seconds for objects that are terminating." />;
  const ask = async () => {
    // The cluster may have changed while the user read the dry run.
    if ((await plan.refetch()).isSuccess) dialog.current?.showModal();
  };
  return (
    <Loaded query={plan} what="the dry run">
      {(report) => (
        <div className="stack">
          {run.error && <Failure error={run.error} title="The restore did not finish. The dry run shows what remains." />}
          <div className="card row">
            <p>
              <strong>Dry run:</strong> returning {scopeText(scope)} to {momentText(at)} would {effect(report)}.
            </p>
            <button type="button" className="primary" disabled={report.items.length === 0} onClick={ask}>
              Restore…
            </button>
          </div>
          <Items report={report} />
          <dialog ref={dialog} aria-label="Confirm the restore">
            <h2>Restore {scopeText(scope)}?</h2>
            <p>
              This will {effect(report)} in the running cluster, as of revision {report.at}. You can undo it afterwards.
            </p>
            <form method="dialog" className="actions">
              <button type="submit">Cancel</button>
              <button type="button" className="primary" onClick={() => run.mutate(report.at, { onError: () => plan.refetch() })}>
                Restore
              </button>
            </form>
          </dialog>
        </div>
      )}
    </Loaded>
  );
}

function effect({ items }: Report): string {
  const verbs = Object.entries({ created: "create", updated: "revert", deleted: "delete" });
  const parts = verbs.flatMap(([change, verb]) => {
    const objects = items.filter((item) => item.change === change).length;
    return objects > 0 ? [`${verb} ${count(objects, "object")}`] : [];
  });
  return new Intl.ListFormat("en").format(parts) || "change nothing";
}

function Result({ scope, report }: { scope: Scope; report: Report }) {
  const [written] = report.revisions;
  const undo = useMutation({
    mutationFn: async () => {
      const change = await firstChange({ since: written, until: written, unfold: true });
      if (!change) throw new Error(`revision ${written} changed nothing that you may read`);
      setParams({ at: change.first - 1, end: "" });
    },
  });
  return (
    <div className="stack">
      <div className="card row" role="status">
        <p>
          <strong>{report.left.length > 0 ? "Partly restored:" : "Restored:"}</strong> {scopeText(scope)}, as of revision{" "}
          {report.at}.
        </p>
        <button type="button" disabled={written === undefined} onClick={() => undo.mutate()}>
          Undo…
        </button>
        <Link to="timeline" query={PRESENT} className="button primary">
          Watch it live
        </Link>
      </div>
      {undo.error && <Failure error={undo.error} />}
      <Items report={report} />
    </div>
  );
}

function Items({ report: { items, left, warnings, onlyReadable } }: { report: Report }) {
  const remarks = [...left.map((it) => ({ ...it, label: "skipped" })), ...warnings.map((it) => ({ ...it, label: "warning" }))];
  // Deletions come first, so that the limit never hides one behind lesser changes.
  const sorted = items.toSorted((a, b) => Number(b.change === "deleted") - Number(a.change === "deleted"));
  return (
    <>
      {onlyReadable && <p className="muted">Only the kinds that you may list were compared.</p>}
      {remarks.slice(0, ITEMS_MAX).map(({ key, why, label }) => (
        <p className="card" key={`${key}/${why}`}>
          <Badge text={label} tone={label === "skipped" ? "bad" : "warn"} /> {visible(`${key}: ${why}`)}
        </p>
      ))}
      {sorted.slice(0, ITEMS_MAX).map(({ key, change, diff }) => (
        <section className="card" key={`${key.resource}/${key.name}/${change}`} aria-label={keyText(key)}>
          <h2>
            <ObjectLink of={key} /> <ChangeBadge change={change} />
          </h2>
          <FieldChanges diff={masked(key, diff)} />
        </section>
      ))}
      {Math.max(items.length, remarks.length) > ITEMS_MAX && (
        <p className="muted">Only the first {ITEMS_MAX} are shown. 'reckon restore --dry-run' lists all.</p>
      )}
    </>
  );
}
