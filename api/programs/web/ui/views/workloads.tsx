// The workloads, and the owner tree of the selected one.

import { useMemo } from "react";
import { isUnwell, type Tone } from "../api/health";
import { imagesOf, useWorkloads, type Workload } from "../api/workloads";
import { CheckField } from "../components/fields";
import { Badge } from "../components/labels";
import { LongName, labelOf } from "../components/long-name";
import { OwnerTree } from "../components/owner-tree";
import { Panel } from "../components/panel";
import { FindField, hasName } from "../components/row-filter";
import { Loaded, Notice } from "../components/states";
import { type Column, DataTable, nameColumn } from "../components/table";
import { setParams, useParams } from "../state/location";

const idOf = ({ kind, object }: Workload) => `${kind.plural}/${object.metadata.namespace}/${object.metadata.name}`;

/** The worst first. */
const TONES: Tone[] = ["bad", "warn", "good", "plain"];

const COLUMNS: Column<Workload>[] = [
  nameColumn("Namespace", ({ object }) => object.metadata.namespace ?? ""),
  {
    title: "Name",
    value: ({ object }) => object.metadata.name,
    cell: (workload) => (
      <button
        type="button"
        className="link"
        aria-label={labelOf(workload.object.metadata.name)}
        onClick={() => setParams({ open: idOf(workload) })}
      >
        <LongName text={workload.object.metadata.name} />
      </button>
    ),
  },
  { title: "Kind", value: ({ kind }) => kind.kind },
  {
    title: "State",
    value: ({ health }) => health.text,
    sortKeys: (rows) => rows.map(({ health }) => `${TONES.indexOf(health.tone)} ${health.text}`),
    cell: ({ health }) => <Badge {...health} />,
  },
  nameColumn("Images", ({ object }) => imagesOf(object)),
];

export function Workloads() {
  const { open, find, unwell, ns } = useParams();
  const query = useWorkloads();
  const items = query.data?.items;
  const rows = useMemo(
    () => items?.filter(({ object, health }) => hasName(object.metadata.name, find) && (!unwell || isUnwell(health))) ?? [],
    [items, find, unwell],
  );
  const selected = open ? items?.find((workload) => idOf(workload) === open) : rows[0];
  return (
    <>
      <div className="toolbar">
        <h1>Workloads</h1>
        <FindField />
        <CheckField label="Only unhealthy" name="unwell" />
      </div>
      <Loaded query={query} what="workloads">
        {({ forbidden }) => (
          <div className="with-panel">
            <div className="stack">
              <DataTable
                label="Workloads"
                rows={rows}
                columns={ns ? COLUMNS.slice(1) : COLUMNS}
                empty={`No workloads match${ns ? ` in ${ns}` : ""} at this moment`}
                isSelected={(row) => row === selected}
              />
              {forbidden.length > 0 && <p className="muted">You may not list {forbidden.join(", ")}.</p>}
            </div>
            {(selected || open) && (
              <Panel label="Owned objects" title="Owner tree" isWide>
                {selected ? (
                  <OwnerTree key={idOf(selected)} {...selected} />
                ) : (
                  <Notice title={`${open} is not there at this moment`} />
                )}
              </Panel>
            )}
          </div>
        )}
      </Loaded>
    </>
  );
}
