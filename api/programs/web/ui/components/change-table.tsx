// A list of changes, as `reckon history` prints it. A row's revision opens the change.

import { useMemo } from "react";
import { keyText } from "../api/kinds";
import type { Change } from "../api/types";
import { count, fieldText, visible, when } from "../format";
import { setParams, useParams } from "../state/location";
import { ActorName, actorText } from "./labels";
import { ObjectLink } from "./link";
import { ManagerName } from "./managed";
import { type Column, DataTable } from "./table";

/** Of one row. Its panel has all. */
const FIELDS_MAX = 3;

function summary({ change, diff, happened, access }: Change): string {
  if (access?.count === 1) return visible(access.detail);
  const lines = (diff ?? []).filter(
    ({ path }) => !/^metadata\.(resourceVersion|managedFields|generation)|last-applied-configuration/.test(path),
  );
  // The row is narrow, and the values matter most.
  const short = lines.map((line) => fieldText({ ...line, path: line.path.replace(/^spec\.template\.spec\./, "…") }));
  const others = short.length > FIELDS_MAX ? [`and ${count(short.length - FIELDS_MAX, "more field")}`] : [];
  const text = [...short.slice(0, FIELDS_MAX), ...others].join("; ");
  return change === "updated" && lines.length > 0 ? text : visible(change ?? happened);
}

type Row = Change & { others: number };

const helmText = ({ operation }: Change) => operation && `Helm ${operation.action} ${operation.release} v${operation.version}`;

/** One row stands for all that a user's Helm operation changed. It shows an object of the chart, and not Helm's own record. */
function rowsOf(changes: Change[]): Row[] {
  const [rows, open] = [[] as Row[], new Map<string, Row>()];
  for (const change of changes) {
    const release = `${change.operation?.namespace}/${change.operation?.release}`;
    const row = change.operation && open.get(release);
    if (row && helmText(row) === helmText(change) && actorText(row.actor) === actorText(change.actor)) {
      Object.assign(row, row.key?.name.startsWith("sh.helm.release.") ? change : {}, { others: row.others + 1 });
    } else {
      const first = { ...change, others: 0 };
      rows.push(first);
      open.set(release, first);
    }
  }
  return rows;
}

const COLUMNS: Column<Row>[] = [
  {
    title: "Revision",
    value: (change) => change.changeRevision,
    cell: ({ changeRevision, access }) =>
      access ? (
        changeRevision
      ) : (
        <button type="button" className="link" onClick={() => setParams({ change: changeRevision })}>
          {changeRevision}
        </button>
      ),
  },
  { title: "Time (UTC)", value: (change) => when(change) },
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
  { title: "Namespace", value: (change) => change.key?.namespace ?? "" },
  {
    title: "Object",
    value: ({ key }) => (key ? keyText(key) : ""),
    cell: ({ key }) => (key?.name ? <ObjectLink of={key} /> : key?.resource),
  },
  { title: "Action", value: (change) => visible(helmText(change) ?? change.intentText) },
  {
    title: "Change",
    className: "changes",
    value: (row) => summary(row) + (row.others > 0 ? `; and ${count(row.others, "more change")}` : ""),
  },
];

export function ChangeTable({ changes, empty }: { changes: Change[]; empty: string }) {
  const { change: selected, ns } = useParams();
  const rows = useMemo(() => rowsOf(changes), [changes]);
  // Beside the panel, which shows the change, that column would not fit.
  const hidden = [ns && "Namespace", selected && "Change"];
  const columns = COLUMNS.filter(({ title }) => !hidden.includes(title));
  const isSelected = (change: Change) => change.changeRevision === Number(selected);
  return <DataTable label="Changes" rows={rows} columns={columns} empty={empty} isSelected={isSelected} />;
}
