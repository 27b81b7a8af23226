// A list of changes, as `reckon history` prints it. A row's revision opens the change.

import { useMemo } from "react";
import { type ChangeRow, helmText, type Joining, rowsOf } from "../api/change-rows";
import { keyId, keyText } from "../api/kinds";
import type { Change } from "../api/types";
import { count, fieldText, visible, when } from "../format";
import { changeParams, useSelectedChange } from "../state/change";
import { setParams, useParams } from "../state/location";
import { ActorName, actorText } from "./labels";
import { ObjectLink } from "./link";
import { ManagerName } from "./managed";
import { type Column, DataTable, nameColumn } from "./table";

/** Of one row. Its panel has all. */
const FIELDS_MAX = 3;

/** The columns in whose order the server can search. */
export const HISTORY_ORDER = ["Revision", "Time (UTC)"];

function summary({ change, verb, diff, happened, access }: Change): string {
  if (access?.count === 1) return visible(access.detail);
  if (change && verb === "delete") return "deleted";

  const lines = (diff ?? []).filter(
    ({ path }) => !/^metadata\.(resourceVersion|managedFields|generation)|last-applied-configuration/.test(path),
  );
  // The row is narrow, and the values matter most.
  const short = lines.map((line) => fieldText({ ...line, path: line.path.replace(/^spec\.template\.spec\./, "…") }));
  const others = short.length > FIELDS_MAX ? [`and ${count(short.length - FIELDS_MAX, "more field")}`] : [];
  const text = [...short.slice(0, FIELDS_MAX), ...others].join("; ");
  return change === "updated" && lines.length > 0 ? text : visible(change ?? happened);
}

const COLUMNS: Column<ChangeRow>[] = [
  {
    title: "Revision",
    value: (change) => change.changeRevision,
    cell: ({ changeRevision, key, access }) =>
      access ? (
        changeRevision
      ) : (
        <button type="button" className="link" onClick={() => setParams(changeParams(changeRevision, key))}>
          {changeRevision}
        </button>
      ),
  },
  { title: "Time (UTC)", value: (change) => when(change), className: "time" },
  {
    title: "By",
    value: ({ actor, deletedBy }) => actorText(deletedBy?.actor ?? actor),
    cell: ({ actor, deletedBy, managed }) => (
      <>
        <ActorName actor={deletedBy?.actor ?? actor} />
        {deletedBy && <small title={`Carried out by ${actorText(actor)}`}> via {deletedBy.revision}</small>}
        <ManagerName managed={managed} />
      </>
    ),
  },
  nameColumn("Namespace", (change) => change.key?.namespace ?? ""),
  {
    title: "Object",
    value: ({ key }) => (key ? keyText(key) : ""),
    cell: ({ key }) => (key?.name ? <ObjectLink of={key} /> : key?.resource),
  },
  { title: "Action", value: (change) => visible(helmText(change) ?? change.intentText) },
];

/** `isPartial`: the search has further pages, which may have more of a deletion's dependents. */
function changeColumn(isPartial: boolean): Column<ChangeRow> {
  const value = (row: ChangeRow) => {
    const dependents = row.dependents > 0 ? `, with ${isPartial ? "at least " : ""}${count(row.dependents, "other object")}` : "";
    return summary(row) + dependents + (row.others > 0 ? `; and ${count(row.others, "more change")}` : "");
  };
  return { title: "Change", className: "changes", value };
}

interface Props {
  changes: Change[];
  empty: string;
  joining: Joining;
  /** More changes match than were loaded, so only the server can sort them. */
  isPartial?: boolean;
  /** All changes are those of the page's own object. */
  isOfOneObject?: boolean;
}

export function ChangeTable({ changes, empty, joining, isPartial = false, isOfOneObject }: Props) {
  const { ns } = useParams();
  const selected = useSelectedChange();
  const rows = useMemo(() => rowsOf(changes, joining), [changes, joining]);

  // Beside the panel, which shows the change, that column would not fit.
  const hidden = [(ns || isOfOneObject) && "Namespace", isOfOneObject && "Object", selected && "Change"];
  const columns = [...COLUMNS, changeColumn(isPartial)].filter(({ title }) => !hidden.includes(title));
  const isSelected = ({ key, first, revision, changeRevision }: Change) => {
    if (!selected?.key || !key) return changeRevision === selected?.revision;
    return keyId(key) === keyId(selected.key) && first <= selected.revision && selected.revision <= revision;
  };
  const sortable = isPartial ? HISTORY_ORDER : undefined;
  return <DataTable label="Changes" rows={rows} columns={columns} empty={empty} isSelected={isSelected} sortable={sortable} />;
}
