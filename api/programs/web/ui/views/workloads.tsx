// The workloads, and the owner tree of the selected one.

import { useMemo } from "react";
import { isUnwell } from "../api/health";
import { imagesOf, useWorkloads, type Workload } from "../api/workloads";
import { CheckField, TextField } from "../components/fields";
import { Badge } from "../components/labels";
import { OwnerTree } from "../components/owner-tree";
import { Loaded, Notice } from "../components/states";
import { type Column, DataTable } from "../components/table";
import { setParams, useParams } from "../state/location";

const idOf = ({ kind, object }: Workload) => `${kind.plural}/${object.metadata.namespace}/${object.metadata.name}`;

const COLUMNS: Column<Workload>[] = [
  { title: "Namespace", value: ({ object }) => object.metadata.namespace ?? "" },
  {
    title: "Name",
    value: ({ object }) => object.metadata.name,
    cell: (workload) => (
      <button type="button" className="link" onClick={() => setParams({ open: idOf(workload) })}>
        {workload.object.metadata.name}
      </button>
    ),
  },
  { title: "Kind", value: ({ kind }) => kind.kind },
  { title: "State", value: ({ health }) => health.text, cell: ({ health }) => <Badge {...health} /> },
  { title: "Images", value: ({ object }) => imagesOf(object) },
];

export function Workloads() {
  const { open, find = "", unwell } = useParams();
  const query = useWorkloads();
  const items = query.data?.items;
  const rows = useMemo(
    () => items?.filter(({ object, health }) => object.metadata.name.includes(find) && (!unwell || isUnwell(health))) ?? [],
    [items, find, unwell],
  );
  const selected = open ? items?.find((workload) => idOf(workload) === open) : rows[0];
  return (
    <>
      <div className="toolbar">
        <h1>Workloads</h1>
        <TextField label="Name contains" name="find" />
        <CheckField label="Only unhealthy" name="unwell" />
      </div>
      <Loaded query={query} what="workloads">
        {({ forbidden }) => (
          <div className="with-panel">
            <div className="stack">
              <DataTable
                label="Workloads"
                rows={rows}
                columns={COLUMNS}
                empty="No workloads match at this moment"
                isSelected={(row) => row === selected}
              />
              {forbidden.length > 0 && <p className="muted">You may not list {forbidden.join(", ")}.</p>}
            </div>
            {(selected || open) && (
              <aside className="panel wide card" aria-label="Owned objects">
                <h2>Owner tree</h2>
                {selected ? (
                  <OwnerTree key={idOf(selected)} {...selected} />
                ) : (
                  <Notice title={`${open} is not there at this moment`} />
                )}
              </aside>
            )}
          </div>
        )}
      </Loaded>
    </>
  );
}
