// What a restore or an undo leaves to the user: its questions, and the commands that bring back the rest.

import type { Report } from "../api/restore";
import type { RestoreRequest } from "../api/types";
import { visible } from "../format";

const OBJECTS_MAX = 20;

/** `onAnswer` gets the request that includes the answer. */
export function Questions({ report, onAnswer }: { report: Report; onAnswer: (request: RestoreRequest) => void }) {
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
      {report.questions?.map(({ text, objects, yes, no }) => (
        <section className="card" key={text} aria-label="Question">
          <p>
            <strong>{visible(text)}</strong>
          </p>
          {objects.slice(0, OBJECTS_MAX).map(({ key, why }) => (
            <p key={key + why}>{visible(`${key}: ${why}`)}</p>
          ))}
          {objects.length > OBJECTS_MAX && <p>And {objects.length - OBJECTS_MAX} more.</p>}
          <div className="actions">
            <button type="button" onClick={() => onAnswer(no.request as RestoreRequest)}>
              No
            </button>
            <button type="button" onClick={() => onAnswer(yes.request as RestoreRequest)}>
              Yes
            </button>
          </div>
        </section>
      ))}
      {report.restart && (
        <div className="actions">
          <button type="button" onClick={() => onAnswer(report.restart?.request as RestoreRequest)}>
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
