// What a confirmed restore or undo has written, or that this is not known yet.

import type { ReactNode } from "react";
import { codeOf } from "../api/client";
import { isComplete, type Report } from "../api/restore";
import type { Outcome } from "../api/restore-outcome";
import { visible } from "../format";
import { useParams } from "../state/location";
import { PRESENT } from "../state/range";
import { Link } from "./link";
import { effect, Notes } from "./restore-report";
import { type Subject, wordsOf } from "./restore-words";
import { Notice } from "./states";

const NOTES_MAX = 20;

const written = (revisions: number[]) =>
  revisions.length > 0 ? `It wrote revision ${revisions.join(", ")}.` : "Nothing was written.";

export function OutcomeCard({ outcome, ...about }: Subject & { outcome: Outcome }) {
  const { doing, noun } = wordsOf(about.request);
  switch (outcome.state) {
    case "sent":
      return <Notice title={`${doing}… This may wait for objects that are terminating, and for pods to stop.`} />;
    case "unknown":
      return (
        <Notice title={`The outcome of the ${noun} is unknown`}>
          <p>{visible(outcome.cause.message)}</p>
          {outcome.revisions.length > 0 && <p>{written(outcome.revisions)} It may still write more.</p>}
          <p>
            This page is looking for the request in history, as <code>reckon history --id {outcome.auditId}</code> does.
          </p>
        </Notice>
      );
    case "answered":
      return <Answered {...about} report={outcome.report} />;
    case "failed":
      return (
        <Verdict {...about} revisions={outcome.revisions} isComplete={false}>
          <p>
            {codeOf(outcome.error) === 403 && `You may not ${noun} this: `}
            {visible(outcome.error.message)}
          </p>
        </Verdict>
      );
    case "found":
      return (
        <Verdict {...about} revisions={outcome.revisions} isComplete={outcome.isComplete}>
          <p>The answer was lost, so this is from history.{!outcome.isComplete && " The new dry run shows what is left."}</p>
        </Verdict>
      );
  }
}

function Answered({ report, ...about }: Subject & { report: Report }) {
  const onlyRetains = report.items.every((item) => item.purpose === "retain");
  return (
    <Verdict {...about} revisions={report.revisions} isComplete={isComplete(report)} hasProgress={!onlyRetains}>
      {report.stopped && (
        <section aria-label="Changes since the dry run">
          {report.items.length > 0 && <p>Before it stopped, it did this: {effect(report)}.</p>}
          <p>It stopped, because the cluster has changed since the dry run. Read the new one below.</p>
          <Notes notes={report.unconfirmed} max={NOTES_MAX} />
        </section>
      )}
    </Verdict>
  );
}

interface VerdictProps extends Subject {
  revisions: number[];
  isComplete: boolean;
  /** Whether it has brought anything back. The protection of a volume does not count. */
  hasProgress?: boolean;
  children: ReactNode;
}

function Verdict({ request, subject, revisions, isComplete, hasProgress = revisions.length > 0, children }: VerdictProps) {
  const { ns } = useParams();
  const { noun, done, complete } = wordsOf(request);
  const [ofAll, ofPart] = hasProgress ? [complete, `Partly ${done}`] : [`Nothing to ${noun}`, `Not ${done}`];
  return (
    <div className="card" role="status">
      <div className="row">
        <p>
          <strong>{isComplete ? ofAll : ofPart}:</strong> {subject}. {written(revisions)}
        </p>
        {revisions.length > 0 && (
          <Link to="undo" query={{ ...PRESENT, revision: revisions[0], ns: ns && (request.namespace ?? "") }} className="button">
            Undo…
          </Link>
        )}
        <Link to="timeline" query={PRESENT} className="button primary">
          Watch it live
        </Link>
      </div>
      {children}
    </div>
  );
}
