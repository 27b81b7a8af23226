// Undoes the event that `revision` names, or the restore that `id` names, and keeps all other changes.

import { TextField } from "../components/fields";
import { RestorePlan } from "../components/restore-plan";
import { Notice } from "../components/states";
import { visible } from "../format";
import { useParams } from "../state/location";

export function Undo() {
  const { ns, id, revision = "" } = useParams();
  const [undo, what] = id ? [{ id }, `the request ${id}`] : [{ revision: Number(revision) }, `revision ${revision}`];
  return (
    <>
      <div className="toolbar">
        <h1>Undo</h1>
        <TextField label="Revision" name="revision" clears={["id"]} />
        <span className="muted">A namespace at the top of the page limits the undo, which then needs rights only there.</span>
      </div>
      {id || /^\d+$/.test(revision) ? (
        <RestorePlan request={{ undo, namespace: ns }} subject={visible(ns ? `${what} in ${ns}` : what)} />
      ) : (
        <Notice title="Choose what to undo">
          <p>Enter a revision, or open a change in the timeline or the history.</p>
        </Notice>
      )}
    </>
  );
}
