// The objects of any kind, custom ones too, with the columns that the server prints for kubectl.

import { useInfiniteQuery } from "@tanstack/react-query";
import { useMemo } from "react";
import { json, pathAt, TABLE, withQuery } from "../api/client";
import { podTone, rowStatus } from "../api/health";
import { type Kind, keyOf, pathOf, resourceOf, useKinds } from "../api/kinds";
import type { Table } from "../api/kubernetes";
import { caching } from "../api/queries";
import { CheckField, TextField } from "../components/fields";
import { Badge } from "../components/labels";
import { ObjectLink } from "../components/link";
import { Loaded, Notice } from "../components/states";
import { type Column, DataTable } from "../components/table";
import { count, visible } from "../format";
import { setParams, useParams } from "../state/location";

const PAGE = 500;

type Row = NonNullable<Table["rows"]>[number];

export function Resources() {
  const { at, resource = "pods" } = useParams();
  const kinds = useKinds(at);
  const kind = kinds.data?.find((kind) => resourceOf(kind) === resource);
  const groups = [...new Set(kinds.data?.map(({ group }) => group))];
  return (
    <>
      <div className="toolbar">
        <h1>Resources</h1>
        <label className="field">
          <span>Kind</span>
          <select value={resource} onChange={({ target }) => setParams({ resource: target.value })}>
            {!kind && <option>{resource}</option>}
            {groups.map((group) => (
              <optgroup key={group} label={group || "core"}>
                {kinds.data
                  ?.filter((kind) => kind.group === group)
                  .map((kind) => (
                    <option key={kind.plural} value={resourceOf(kind)}>
                      {kind.kind}
                    </option>
                  ))}
              </optgroup>
            ))}
          </select>
        </label>
        <TextField label="Labels" name="labels" placeholder="app=web" />
        <CheckField label="All columns" name="wide" />
      </div>
      <Loaded query={kinds} what="kinds">
        {() => (kind ? <Objects key={resource} kind={kind} /> : <Notice title={`${resource} is not served at this moment`} />)}
      </Loaded>
    </>
  );
}

function columnsOf(kind: Kind, table: Table | undefined, wide: boolean, ns?: string): Column<Row>[] {
  const ready = table?.columnDefinitions.findIndex(({ name }) => name === "Ready") ?? -1;
  const columns = (table?.columnDefinitions ?? []).flatMap(({ name, priority }, index): Column<Row>[] => {
    const isPodStatus = kind.plural === "pods" && name === "Status";
    const value = ({ cells }: Row) => {
      const text = visible(String(cells[index] ?? ""));
      return isPodStatus ? rowStatus(text, String(cells[ready])) : text;
    };
    let cell: Column<Row>["cell"];
    if (index === 0)
      cell = (row) => (row.object ? <ObjectLink of={keyOf(kind, row.object)}>{value(row)}</ObjectLink> : value(row));
    if (isPodStatus) cell = (row) => <Badge text={value(row)} tone={podTone(value(row))} />;
    return priority === 0 || wide ? [{ title: name, value, cell }] : [];
  });
  const namespace: Column<Row> = { title: "Namespace", value: ({ object }) => object?.metadata.namespace ?? "" };
  return kind.namespaced && !ns ? [namespace, ...columns] : columns;
}

function Objects({ kind }: { kind: Kind }) {
  const { at = "", ns, labels, wide } = useParams();
  const path = pathAt(at, pathOf(kind, ns));
  const query = useInfiniteQuery({
    queryKey: ["table", path, labels],
    queryFn: ({ signal, pageParam }) =>
      json<Table>(withQuery(path, { labelSelector: labels, limit: PAGE, continue: pageParam }), { signal, accept: TABLE }),
    initialPageParam: "",
    getNextPageParam: (page) => page.metadata.continue || undefined,
    ...caching(!at),
  });
  const rows = useMemo(() => query.data?.pages.flatMap((page) => page.rows ?? []) ?? [], [query.data]);
  return (
    <Loaded query={query} what={kind.plural}>
      {({ pages }) => (
        <>
          <DataTable
            label={kind.kind}
            rows={rows}
            columns={columnsOf(kind, pages[0], !!wide, ns)}
            empty={`No ${kind.plural} match${ns && kind.namespaced ? ` in ${ns}` : ""} at this moment`}
          />
          <p className="more">
            {rows.length > 0 && `${query.hasNextPage ? "The first " : ""}${count(rows.length, "object")}`}
            {query.hasNextPage && (
              <button type="button" disabled={query.isFetchingNextPage} onClick={() => query.fetchNextPage()}>
                Load more
              </button>
            )}
          </p>
        </>
      )}
    </Loaded>
  );
}
