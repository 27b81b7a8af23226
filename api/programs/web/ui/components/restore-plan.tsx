// The steps of a restore or an undo: the dry run, a confirmation, and the result.

import { useMutation, useQuery } from "@tanstack/react-query";
import { type ReactNode, useRef, useState } from "react";
import { caching } from "../api/queries";
import { type Report, restore } from "../api/restore";
import type { RestoreRequest } from "../api/types";
import { count } from "../format";
import { PRESENT } from "../state/range";
import { Link } from "./link";
import { Questions } from "./restore-questions";
import { Discards, effect, RestoreReport } from "./restore-report";
import { Failure, Loaded, Notice } from "./states";

const RESTORE = { verb: "Restore", doing: "Restoring", done: "Restored" };
const UNDO = { verb: "Undo", doing: "Undoing", done: "Undone" };

interface Props {
  request: RestoreRequest;
  /** Follows the verb, as in "the namespace shop to revision 7". */
  subject: string;
}

/** Starts over when the request changes. */
export const RestorePlan = (props: Props) => <Steps key={JSON.stringify(props.request)} {...props} />;

function Steps({ request, subject }: Props) {
  const { verb, doing } = request.undo ? UNDO : RESTORE;
  const dialog = useRef<HTMLDialogElement>(null);
  const [skipConflicts, setSkipConflicts] = useState(false);
  const [answers, setAnswers] = useState<Partial<RestoreRequest>>({});
  const body = { ...request, ...answers, undo: request.undo && { ...request.undo, skipConflicts } };
  const conflicts = (report: Report) => report.conflicts?.length ?? 0;
  const obstacle = (report: Report) => (conflicts(report) > 0 ? "conflicts with later changes" : "would do harm");
  const plan = useQuery({
    queryKey: ["dry run", body],
    queryFn: ({ signal }) => restore({ ...body, dryRun: true }, signal),
    ...caching(false),
    gcTime: 0,
  });
  const run = useMutation({
    mutationFn: async (preview: Report) => {
      const report = await restore({ ...body, before: undefined, at: String(preview.at) });
      if (report.stopped && report.revisions.length === 0)
        throw new Error("There is a new conflict or new harm, so nothing was changed.");
      return report;
    },
    onError: () => plan.refetch(),
  });
  const answer = ({ keepUsers, revertUsers, exclude, keep, revert, restart }: RestoreRequest) => {
    setAnswers({ keepUsers, revertUsers, exclude, keep, revert, restart });
    run.reset();
  };
  if (run.data)
    return (
      <Result request={request} subject={subject} report={run.data}>
        <Questions report={run.data} onAnswer={answer} />
      </Result>
    );
  if (run.isPending) return <Notice title={`${doing}… This may wait 30 seconds for objects that are terminating.`} />;
  const ask = async () => {
    // The cluster may have changed while the user read the dry run.
    const fresh = await plan.refetch();
    if (fresh.isSuccess && !fresh.data.stopped) dialog.current?.showModal();
  };
  return (
    <Loaded query={plan} what="the dry run">
      {(report) => (
        <div className="stack">
          {run.error && (
            <Failure error={run.error} title={`The ${verb.toLowerCase()} did not finish. The dry run shows what remains.`} />
          )}
          <div className="card row">
            <p>
              <strong>Dry run:</strong> {doing.toLowerCase()} {subject}{" "}
              {report.stopped ? obstacle(report) : `would ${effect(report)}`}.
            </p>
            {(conflicts(report) > 0 || skipConflicts) && (
              <label className="check">
                <input type="checkbox" checked={skipConflicts} onChange={({ target }) => setSkipConflicts(target.checked)} />
                Skip conflicts
              </label>
            )}
            {report.manifests ? (
              <p>
                A mirror changes nothing. <code>reckon {verb.toLowerCase()}</code> prints the manifests for its source.
              </p>
            ) : (
              <button type="button" className="primary" disabled={report.items.length === 0 || report.stopped} onClick={ask}>
                {verb}…
              </button>
            )}
          </div>
          <Questions report={report} onAnswer={answer} />
          <RestoreReport report={report} />
          <dialog ref={dialog} aria-label={`Confirm the ${verb.toLowerCase()}`}>
            <h2>
              {verb} {subject}?
            </h2>
            <p>This will {effect(report)} in the running cluster. You can undo it afterwards.</p>
            <Discards items={report.items} />
            {conflicts(report) > 0 && <p>Skips {count(conflicts(report), "conflict")}.</p>}
            <form method="dialog" className="actions">
              <button type="submit">Cancel</button>
              <button type="button" className="primary" onClick={() => run.mutate(report)}>
                {verb}
              </button>
            </form>
          </dialog>
        </div>
      )}
    </Loaded>
  );
}

function Result({ request, subject, report, children }: Props & { report: Report; children: ReactNode }) {
  const { done } = request.undo ? UNDO : RESTORE;
  const isPartial =
    report.exitCode === 1 || [report.left, report.conflicts, report.stalePods, report.unchecked].some((notes) => notes?.length);
  return (
    <div className="stack">
      <div className="card row" role="status">
        <p>
          <strong>{isPartial ? `Partly ${done.toLowerCase()}` : done}:</strong> {subject}.
        </p>
        {report.revisions.length > 0 && (
          <Link to="undo" query={{ ...PRESENT, id: report.id, ns: request.namespace ?? "" }} className="button">
            Undo…
          </Link>
        )}
        <Link to="timeline" query={PRESENT} className="button primary">
          Watch it live
        </Link>
      </div>
      {children}
      <RestoreReport report={report} />
    </div>
  );
}
