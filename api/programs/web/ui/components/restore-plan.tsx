// The steps of a restore or an undo: the dry run, a confirmation, and the outcome. If more is left to do, a new dry run follows.

import { useEffect, useRef, useState } from "react";
import type { Report } from "../api/restore";
import { type Answers, answered, NO_ANSWERS, standing } from "../api/restore-answers";
import { carryOut, type Outcome } from "../api/restore-outcome";
import { OutcomeCard } from "./restore-outcome";
import { Preview } from "./restore-preview";
import { Questions } from "./restore-questions";
import { RestoreReport } from "./restore-report";
import type { Subject } from "./restore-words";

/** Starts over when the request changes. */
export const RestorePlan = (props: Subject) => <Steps key={JSON.stringify(props.request)} {...props} />;

function Steps({ request, subject }: Subject) {
  const [answers, setAnswers] = useState(NO_ANSWERS);
  const [outcome, setOutcome] = useState<Outcome>();
  /** Set from a confirmation until its outcome is known. */
  const running = useRef<AbortController>(undefined);
  useEffect(() => () => running.current?.abort(), []);

  const confirm = async (preview: Report) => {
    if (running.current) return;
    running.current = new AbortController();

    const confirmed = standing(answers, preview);
    const body = { ...answered(request, confirmed), before: undefined, at: String(preview.at) };
    for await (const next of carryOut(body, running.current.signal)) {
      setAnswers(confirmed);
      setOutcome(next);
    }
    running.current = undefined;
  };
  const answer = (next: Answers) => {
    setAnswers(next);
    setOutcome(undefined);
  };

  const result = outcome?.state === "answered" && !outcome.report.stopped ? outcome.report : undefined;
  return (
    <div className="stack">
      {outcome && <OutcomeCard request={request} subject={subject} outcome={outcome} />}
      {result && <Questions report={result} answers={answers} onAnswer={answer} />}
      {result && <RestoreReport report={result} />}
      {needsDryRun(outcome) && (
        <Preview request={request} subject={subject} answers={answers} onAnswer={answer} onConfirm={confirm} />
      )}
    </div>
  );
}

function needsDryRun(outcome?: Outcome): boolean {
  switch (outcome?.state) {
    case undefined:
    case "failed":
      return true;
    case "sent":
    case "unknown":
      return false;
    case "answered":
      return outcome.report.stopped;
    case "found":
      return !outcome.isComplete;
  }
}
