// A list of changes, as `reckon history` prints it. A row's revision opens the change.

import { keyText } from "../api/kinds";
import type { Change } from "../api/types";
import { clock, visible } from "../format";
import { setParams, useParams } from "../state/location";
import { ActorName, actorText } from "./labels";
import { ObjectLink } from "./link";
import { type Column, DataTable } from "./table";

function summary({ change, diff, happened }: Change): string {
  const paths = (diff ?? [])
    .map(({ path }) => path)
    .filter((path) => !/^metadata\.(resourceVersion|managedFields|generation)/.test(path));
  return visible(change === "updated" && paths.length > 0 ? paths.join(", ") : (change ?? happened));
}

const COLUMNS: Column<Change>[] = [
  {
    title: "Revision",
    value: (change) => change.changeRevision,
    cell: ({ changeRevision }) => (
      <button type="button" className="link" onClick={() => setParams({ change: changeRevision })}>
        {changeRevision}
      </button>
    ),
  },
  { title: "Time (UTC)", value: (change) => clock(change.time) },
  { title: "By", value: (change) => actorText(change.actor), cell: (change) => <ActorName actor={change.actor} /> },
  { title: "Namespace", value: (change) => change.key?.namespace ?? "" },
  { title: "Object", value: ({ key }) => (key ? keyText(key) : ""), cell: ({ key }) => key && <ObjectLink of={key} /> },
  { title: "Action", value: (change) => visible(change.intentText) },
  { title: "Change", value: summary },
];

export function ChangeTable({ changes, empty }: { changes: Change[]; empty: string }) {
  const { change: selected, ns } = useParams();
  const columns = COLUMNS.filter(({ title }) => !ns || title !== "Namespace");
  const isSelected = (change: Change) => change.changeRevision === Number(selected);
  return <DataTable label="Changes" rows={changes} columns={columns} empty={empty} isSelected={isSelected} />;
}
