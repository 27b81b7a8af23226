// Joins the changes of a list into its rows: one for each deletion, and one for each Helm operation.

import { keyId } from "./kinds";
import type { Change, Deletion } from "./types";

export interface ChangeRow extends Change {
  /** The further changes of its Helm operation. */
  others: number;
  /** The objects that went with the deleted one. */
  dependents: number;
}

/** Which changes share a deletion's row: none, the steps of one object's deletion, or also its dependents. */
export type Joining = "none" | "steps" | "dependents";

export const helmText = ({ operation }: Change) =>
  operation && `Helm ${operation.action} ${operation.release} v${operation.version}`;

const rowOf = (change: Change): ChangeRow => ({ ...change, others: 0, dependents: 0 });

/** Stands for a user's deletion that is not among the loaded changes. */
function rowOfCause(effect: Change, { key, revision, time, actor }: Deletion): ChangeRow {
  const event = { revision, first: revision, changeRevision: revision, time, sourceTime: undefined, actor };
  return { ...rowOf(effect), ...event, key, intentText: "Delete", deletedBy: undefined };
}

function joinDeletions(changes: Change[], joining: Joining): ChangeRow[] {
  const rows: ChangeRow[] = [];
  const deletions = new Map<string, { row: ChangeRow; dependents: Set<string> }>();
  for (const change of changes) {
    const { key, deletedBy, verb, access } = change;
    if (!key || access || verb !== "delete" || joining === "none") {
      rows.push(rowOf(change));
      continue;
    }

    const cause = deletedBy && (joining === "dependents" || keyId(deletedBy.key) === keyId(key)) ? deletedBy : undefined;
    const subject = keyId(cause?.key ?? key);
    const id = `${deletedBy?.revision ?? change.revision} ${subject}`;
    let deletion = deletions.get(id);
    if (!deletion) {
      deletion = { row: cause ? rowOfCause(change, cause) : rowOf(change), dependents: new Set() };
      deletions.set(id, deletion);
      rows.push(deletion.row);
    }

    if (!deletedBy) Object.assign(deletion.row, change);
    if (subject !== keyId(key)) deletion.row.dependents = deletion.dependents.add(keyId(key)).size;
  }
  return rows.sort((one, other) => other.changeRevision - one.changeRevision);
}

const authorOf = ({ actor }: Change) => JSON.stringify([actor.impersonator, actor.name]);

/** Such a row shows an object of the chart, and not Helm's own record. */
function joinHelmOperations(changes: ChangeRow[]): ChangeRow[] {
  const rows: ChangeRow[] = [];
  const open = new Map<string, ChangeRow>();
  for (const change of changes) {
    const release = `${change.operation?.namespace}/${change.operation?.release}`;
    const row = change.operation && open.get(release);
    if (row && helmText(row) === helmText(change) && authorOf(row) === authorOf(change)) {
      const counts = { others: row.others + 1, dependents: row.dependents + change.dependents };
      Object.assign(row, row.key?.name.startsWith("sh.helm.release.") ? change : {}, counts);
    } else {
      rows.push(change);
      open.set(release, change);
    }
  }
  return rows;
}

/** Newest first. */
export const rowsOf = (changes: Change[], joining: Joining) => joinHelmOperations(joinDeletions(changes, joining));
