// The dry run of a restore or an undo, and the dialog that confirms it.

import { useQuery } from "@tanstack/react-query";
import { useState } from "react";
import { codeOf } from "../api/client";
import { caching, firstChange } from "../api/queries";
import { type Report, restore } from "../api/restore";
import { type Answers, answered, hasAnswers, NO_ANSWERS, standing } from "../api/restore-answers";
import { count, when } from "../format";
import { ActorName } from "./labels";
import { Questions } from "./restore-questions";
import { Discards, effect, Notes, RestoreReport } from "./restore-report";
import { type Subject, wordsOf } from "./restore-words";
import { Failure, Loaded } from "./states";

const NOTES_MAX = 5;

interface Props extends Subject {
  answers: Answers;
  onAnswer: (answers: Answers) => void;
  onConfirm: (preview: Report) => void;
}

const conflicts = (report: Report) => report.conflicts?.length ?? 0;

export function Preview({ request, subject, answers, onAnswer, onConfirm }: Props) {
  const { verb, noun, doing } = wordsOf(request);
  const [shown, setShown] = useState<Report>();
  const body = answered(request, answers);
  const plan = useQuery({
    queryKey: ["dry run", body],
    queryFn: ({ signal }) => restore({ ...body, dryRun: true }, { signal }),
    ...caching(false),
    gcTime: 0,
  });
  if (plan.error && codeOf(plan.error) === 403) return <Failure error={plan.error} title={`You may not ${noun} this`} />;

  const obstacle = (report: Report) => (conflicts(report) > 0 ? "conflicts with later changes" : "would do harm");
  return (
    <Loaded query={plan} what="the dry run">
      {(report) => (
        <div className="stack" inert={plan.isPlaceholderData}>
          <div className="card row">
            <p>
              <strong>Dry run:</strong> {doing.toLowerCase()} {subject}{" "}
              {report.stopped ? obstacle(report) : `would ${effect(report)}`}.
            </p>
            {(conflicts(report) > 0 || answers.skipConflicts) && (
              <label className="check">
                <input
                  type="checkbox"
                  checked={answers.skipConflicts}
                  onChange={({ target }) => onAnswer({ ...standing(answers, report), skipConflicts: target.checked })}
                />
                Skip conflicts
              </label>
            )}
            {hasAnswers(answers) && (
              <button type="button" onClick={() => onAnswer(NO_ANSWERS)}>
                Clear answers
              </button>
            )}
            {report.manifests ? (
              <p>
                A mirror changes nothing. <code>reckon {noun}</code> prints the manifests for its source.
              </p>
            ) : (
              <button
                type="button"
                className="primary"
                disabled={report.items.length === 0 || report.stopped}
                onClick={() => setShown(report)}
              >
                {verb}…
              </button>
            )}
          </div>
          <Author events={report.undone} namespace={request.namespace} />
          <WhyDisabled report={report} noun={noun} />
          <Questions report={report} answers={answers} onAnswer={onAnswer} />
          <RestoreReport report={report} />
          {shown && (
            <Confirmation
              request={request}
              subject={subject}
              report={shown}
              onConfirm={onConfirm}
              onClose={() => setShown(undefined)}
            />
          )}
        </div>
      )}
    </Loaded>
  );
}

/** Who made the change that an undo takes back, and when. */
function Author({ events = [], namespace }: { events?: number[]; namespace?: string | null }) {
  const [revision] = events;
  const { data: change } = useQuery({
    queryKey: ["undone", revision, namespace],
    queryFn: ({ signal }) => firstChange({ since: revision, until: revision, namespace: namespace ?? "", unfold: true }, signal),
    enabled: revision !== undefined,
    ...caching(false),
  });
  if (!change) return null;

  return (
    <p>
      Revision {revision} was written by <ActorName actor={change.actor} /> at {when(change)} UTC.
      {events.length > 1 && ` The undo also takes back ${count(events.length - 1, "later event")}.`}
    </p>
  );
}

function WhyDisabled({ report, noun }: { report: Report; noun: string }) {
  if (report.stopped) return <p>Answer the questions below first.</p>;
  if (report.items.length > 0) return null;

  const reasons = [...(report.notBack ?? []), ...(report.kept ?? [])];
  return (
    <section aria-label="Nothing to write">
      <p>
        There is nothing to {noun}
        {reasons.length > 0 ? ", because these objects stay as they are:" : ": the objects are as they were."}
      </p>
      <Notes notes={reasons} max={NOTES_MAX} />
    </section>
  );
}

const showModal = (dialog: HTMLDialogElement | null) => dialog?.showModal();

interface ConfirmationProps extends Subject {
  report: Report;
  onConfirm: (preview: Report) => void;
  onClose: () => void;
}

function Confirmation({ request, subject, report, onConfirm, onClose }: ConfirmationProps) {
  const { verb, noun } = wordsOf(request);
  return (
    <dialog ref={showModal} onClose={onClose} aria-label={`Confirm the ${noun}`}>
      <h2>
        {verb} {subject}?
      </h2>
      <p>This will {effect(report)} in the running cluster. You can undo it afterwards.</p>
      <Discards items={report.items} />
      {conflicts(report) > 0 && <p>Skips {count(conflicts(report), "conflict")}.</p>}
      {report.acceptedHarm && (
        <p>
          <strong>It will do the harm that you accepted:</strong>
        </p>
      )}
      <Notes notes={report.acceptedHarm} max={NOTES_MAX} />
      <form method="dialog" className="actions">
        <button type="submit">Cancel</button>
        <button type="button" className="primary" onClick={() => onConfirm(report)}>
          {verb}
        </button>
      </form>
    </dialog>
  );
}
