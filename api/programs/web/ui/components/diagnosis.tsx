// The first lines of `reckon why`: the symptom, and the changes behind it.

import type { Culprit, Diagnosis } from "../api/types";
import { clock, duration, visible } from "../format";
import { ActorName, Badge } from "./labels";
import { Link, ObjectLink } from "./link";

const FIELDS_MAX = 3;
const VALUE_CHARS_MAX = 120;

export function DiagnosisFacts({ of }: { of: Diagnosis }) {
  const { symptom, since, reason, pod, log, noLog, causes, lastOutage } = of;
  if (!symptom) {
    return (
      <p>
        <Badge text="No symptom" tone="good" />{" "}
        {lastOutage?.to &&
          `It was last ${lastOutage.health} at ${clock(lastOutage.from.time)}, for ${duration(Date.parse(lastOutage.to.time) - Date.parse(lastOutage.from.time))}.`}
      </p>
    );
  }
  return (
    <div className="diagnosis">
      <dl className="facts">
        <dt>Symptom</dt>
        <dd>
          <strong>{visible(symptom)}</strong>
        </dd>
        {since && (
          <>
            <dt>Since</dt>
            <dd>
              {clock(since.time)} UTC{of.sinceOrEarlier && " or earlier"}
            </dd>
          </>
        )}
        {pod && (
          <>
            <dt>Pod</dt>
            <dd>
              <ObjectLink of={pod}>{pod.name}</ObjectLink>
            </dd>
          </>
        )}
        {reason && (
          <>
            <dt>Reason</dt>
            <dd>{visible(reason)}</dd>
          </>
        )}
        {(log.length > 0 || noLog) && (
          <>
            <dt>Log</dt>
            <dd>{noLog ? <span className="muted">{visible(noLog)}</span> : <pre>{visible(log.join("\n"))}</pre>}</dd>
          </>
        )}
      </dl>
      {causes.map((cause) => (
        <Cause key={cause.change.revision} {...cause} />
      ))}
      {causes.length === 0 && <p>No change was found that explains it.</p>}
      {of.partial && (
        <p className="muted">
          Not all that it depends on was searched: you may not read it, or its history is pruned or too long.
        </p>
      )}
    </div>
  );
}

function short(value: unknown): string {
  const text = typeof value === "string" ? value : value === null ? "(none)" : JSON.stringify(value);
  return text.length > VALUE_CHARS_MAX ? `${text.slice(0, VALUE_CHARS_MAX)}…` : text;
}

function Cause({ certainty, evidence, change, undo }: Culprit) {
  const title = certainty === "recorded" ? "Cause" : "Suspect";
  return (
    <section aria-label={title}>
      <p>
        <Badge text={title} tone={certainty === "recorded" ? "bad" : "warn"} /> <ActorName actor={change.actor} /> at{" "}
        {clock(change.time)}: {visible(evidence)}
      </p>
      <p>
        {change.key ? <ObjectLink of={change.key} /> : visible(change.happened)} {change.change}
      </p>
      {change.diff?.slice(0, FIELDS_MAX).map(({ path, from, to }) => (
        <pre key={path}>{visible(`${path}: ${short(from)} → ${short(to)}`)}</pre>
      ))}
      {undo && (
        <div className="actions">
          <Link
            className="button"
            to="history"
            query={{ change: change.changeRevision ?? change.revision, ns: change.key?.namespace }}
          >
            Show the change
          </Link>
          <Link className="button" to="undo" query={{ revision: change.revision, ns: change.key?.namespace, at: "" }}>
            Undo {change.revision}
          </Link>
        </div>
      )}
    </section>
  );
}
