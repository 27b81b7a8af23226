// What a restore or an undo leaves to the user: its questions, and the commands that bring back the rest.

import type { Report } from "../api/restore";
import { type Answers, standing, withAnswer } from "../api/restore-answers";
import { visible } from "../format";
import { FieldChanges } from "./diff";
import { Notes } from "./restore-report";

const OBJECTS_MAX = 20;

interface Props {
  report: Report;
  /** Those with which the report was requested. */
  answers: Answers;
  onAnswer: (answers: Answers) => void;
}

export function Questions({ report, answers, onAnswer }: Props) {
  const earlier = standing(answers, report);
  return (
    <>
      {report.takenBack?.map(({ manager, inGit, first, afterwards }) => (
        <section className="card" key={JSON.stringify([manager, inGit, first])} aria-label="Manager">
          {inGit && <p>In git: {visible(inGit)}</p>}
          {first && (
            <p>
              To undo the edit that caused it: <code>{visible(first.command)}</code>
            </p>
          )}
          {afterwards && (
            <p>
              Afterwards: <code>{visible(afterwards.command)}</code>
            </p>
          )}
        </section>
      ))}
      {report.questions?.map((question) => (
        <section className="card" key={question.text} aria-label="Question">
          <p>
            <strong>{visible(question.text)}</strong>
          </p>
          <Notes notes={question.objects} max={OBJECTS_MAX} />
          {question.diff && <FieldChanges diff={question.diff} />}
          <div className="actions">
            <button type="button" onClick={() => onAnswer(withAnswer(earlier, question, "keep"))}>
              No
            </button>
            <button type="button" onClick={() => onAnswer(withAnswer(earlier, question, "revert"))}>
              Yes
            </button>
          </div>
        </section>
      ))}
      {report.restart && (
        <div className="actions">
          <button type="button" onClick={() => onAnswer({ ...earlier, restart: true })}>
            Also restart the pods that carry the change
          </button>
        </div>
      )}
      {report.cures && (
        <p>
          To bring back the rest: <code>{visible(report.cures.map(({ command }) => command).join("; "))}</code>
        </p>
      )}
    </>
  );
}
