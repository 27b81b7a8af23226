// The one table of a diagnosis: the changes other than the first cause, in the order of history, with the onset marked.

import type { Link as Change, Diagnosis, Point } from "../api/types";
import { fieldText, visible, when } from "../format";
import { ActorName } from "./labels";
import { ChangeLink, Link } from "./link";
import { ManagerDetails } from "./managed";
import { PlacedLink } from "./placed-link";

const FIELDS_MAX = 3;

function otherChanges({ causes, triggers = [], recent = [], nearby = [], later = [] }: Diagnosis): Change[] {
  const suspects = causes.map((cause) => cause.change);
  const together = causes[0]?.together ?? [];
  const above = new Set([...suspects.slice(0, 1), ...together, ...triggers].map((change) => change.revision));

  const changes = new Map<number, Change>();
  for (const change of [...suspects, ...recent, ...nearby, ...later]) {
    if (!change.helmRecord && !above.has(change.revision) && !changes.has(change.revision)) {
      changes.set(change.revision, change);
    }
  }
  return [...changes.values()].sort((one, other) => one.revision - other.revision);
}

export function OtherChanges({ of }: { of: Diagnosis }) {
  const changes = otherChanges(of);
  const start = of.onset ?? of.since;
  const onset = start?.revision ?? Infinity;
  const rows = (isShown: (change: Change) => boolean) =>
    changes.filter(isShown).map((change) => <Row key={change.revision} of={change} />);
  return (
    <>
      {changes.length > 0 && (
        <div className="other-changes">
          <table aria-label="Other changes">
            <thead>
              <tr>
                <th>Revision</th>
                <th>Time</th>
                <th>Actor</th>
                <th>Object</th>
                <th>Change</th>
              </tr>
            </thead>
            <tbody>
              {rows((change) => change.revision <= onset)}
              {start && <Onset at={start} />}
              {rows((change) => change.revision > onset)}
            </tbody>
          </table>
        </div>
      )}
      {(of.symptom || changes.length > 0) && of.changesSince != null && (
        <p>
          <Link to="history" query={{ since: of.changesSince, ns: "" }}>
            All changes since revision {of.changesSince}
          </Link>
        </p>
      )}
    </>
  );
}

function Row({ of }: { of: Change }) {
  const fields = of.change === "updated" ? of.diff?.slice(0, FIELDS_MAX).map(fieldText).join("; ") : undefined;
  return (
    <tr>
      <td>
        <ChangeLink revision={of.revision} of={of.key}>
          {of.revision}
        </ChangeLink>
      </td>
      <td>{when(of)}</td>
      <td>
        <ActorName actor={of.actor} />
      </td>
      <td>{of.key ? <PlacedLink of={of.key} /> : visible(of.happened)}</td>
      <td>
        {fields || of.change}
        {of.managed && (
          <div>
            For <ManagerDetails managed={of.managed} revision={of.revision} />
          </div>
        )}
      </td>
    </tr>
  );
}

function Onset({ at }: { at: Point }) {
  return (
    <tr>
      <td>{at.revision}</td>
      <td>{when(at)}</td>
      <td colSpan={3}>
        <strong>← onset</strong>
      </td>
    </tr>
  );
}
