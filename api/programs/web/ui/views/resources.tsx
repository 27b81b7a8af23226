// The objects of any kind, custom ones too, with the columns that the server prints for kubectl.

import { useInfiniteQuery } from "@tanstack/react-query";
import { useMemo } from "react";
import { cellText, type Row, sortKeysOf, stateReader } from "../api/cells";
import { json, pathAt, TABLE, withQuery } from "../api/client";
import { podTone } from "../api/health";
import { type Kind, keyOf, pathOf, resourceOf, useKinds } from "../api/kinds";
import type { Table } from "../api/kubernetes";
import { caching, MASKED } from "../api/queries";
import { CheckField, TextField } from "../components/fields";
import { Badge } from "../components/labels";
import { ObjectLink } from "../components/link";
import { FindField, hasName, hasState, StateField } from "../components/row-filter";
import { Loaded, Notice } from "../components/states";
import { type Column, DataTable, nameColumn } from "../components/table";
import { count } from "../format";
import { setParams, useParams } from "../state/location";

const PAGE = 500;

/** It names its kind, because it stays on the page while another kind loads. */
interface Page {
  kind: Kind;
  table: Table;
}

/** A sort or a filter needs all rows. Otherwise the first page is enough. */
function usePages(kind?: Kind) {
  const { at = "", ns, labels, sort, find, state } = useParams();
  const query = { labelSelector: labels, limit: sort || find || state ? "" : PAGE, ...MASKED };
  return useInfiniteQuery({
    queryKey: ["table", at, kind, ns, query],
    queryFn: async ({ signal, pageParam }): Promise<Page> => {
      if (!kind) throw new Error("no kind is chosen");
      const url = withQuery(pathAt(at, pathOf(kind, ns)), { ...query, continue: pageParam });
      return { kind, table: await json<Table>(url, { signal, accept: TABLE }) };
    },
    initialPageParam: "",
    getNextPageParam: ({ table }) => table.metadata.continue || undefined,
    enabled: !!kind,
    structuralSharing: false,
    ...caching(!at),
  });
}

export function Resources() {
  const { at, resource = "pods", state } = useParams();
  const kinds = useKinds(at);
  const kind = kinds.data?.find((kind) => resourceOf(kind) === resource);
  const query = usePages(kind);
  const pages = query.data?.pages;

  const rows = useMemo(() => pages?.flatMap(({ table }) => table.rows ?? []) ?? [], [pages]);
  const states = useMemo(() => {
    const stateOf = pages?.[0] && stateReader(pages[0].table);
    return stateOf && rows.map(stateOf);
  }, [pages, rows]);

  return (
    <>
      <div className="toolbar">
        <h1>Resources</h1>
        <KindSelect kinds={kinds.data ?? []} resource={resource} />
        <FindField />
        {(states || state) && <StateField states={states ?? []} />}
        <TextField label="Labels" name="labels" placeholder="app=web" />
        <CheckField label="All columns" name="wide" />
      </div>
      <Loaded query={kinds} what="kinds">
        {() =>
          kind ? (
            <Loaded query={query} what={kind.plural}>
              {({ pages: [first] }) =>
                first && <Objects key={resourceOf(first.kind)} first={first} rows={rows} states={states} more={query} />
              }
            </Loaded>
          ) : (
            <Notice title={`${resource} is not served at this moment`} />
          )
        }
      </Loaded>
    </>
  );
}

function KindSelect({ kinds, resource }: { kinds: Kind[]; resource: string }) {
  return (
    <label className="field">
      <span>Kind</span>
      <select value={resource} onChange={({ target }) => setParams({ resource: target.value, sort: "", state: "" })}>
        {!kinds.some((kind) => resourceOf(kind) === resource) && <option>{resource}</option>}
        {[...Map.groupBy(kinds, (kind) => kind.group)].map(([group, members]) => (
          <optgroup key={group} label={group || "core"}>
            {members.map((kind) => (
              <option key={kind.plural} value={resourceOf(kind)}>
                {kind.kind}
              </option>
            ))}
          </optgroup>
        ))}
      </select>
    </label>
  );
}

function columnOf({ kind, table }: Page, title: string, index: number): Column<Row> {
  const value = (row: Row) => cellText(row, index);
  const stateOf = stateReader(table);
  if (resourceOf(kind) === "pods" && title === "Status" && stateOf) {
    return { title, value: stateOf, cell: (row) => <Badge text={stateOf(row)} tone={podTone(stateOf(row))} /> };
  }

  // An age is rounded, and the time of the creation is not.
  if (title === "Age") {
    return { title, value, sortKeys: (rows) => rows.map(({ object }) => -Date.parse(object?.metadata.creationTimestamp ?? "")) };
  }

  const column: Column<Row> = { ...nameColumn(title, value), sortKeys: (rows) => sortKeysOf(rows.map(value)) };
  if (index > 0) return column;
  return {
    ...column,
    cell: (row) => (row.object ? <ObjectLink of={keyOf(kind, row.object)}>{value(row)}</ObjectLink> : value(row)),
  };
}

function columnsOf(page: Page, wide: boolean, ns?: string): Column<Row>[] {
  const columns = page.table.columnDefinitions.flatMap(({ name, priority }, index) =>
    priority === 0 || wide ? [columnOf(page, name, index)] : [],
  );
  const namespace = nameColumn<Row>("Namespace", ({ object }) => object?.metadata.namespace ?? "");
  return page.kind.namespaced && !ns ? [namespace, ...columns] : columns;
}

interface ObjectsProps {
  first: Page;
  rows: Row[];
  /** One for each row, if the kind has states. */
  states?: string[];
  more: Pick<ReturnType<typeof usePages>, "hasNextPage" | "isFetchingNextPage" | "fetchNextPage">;
}

function Objects({ first, rows, states, more }: ObjectsProps) {
  const { ns, wide, find, state } = useParams();
  const { kind } = first;
  const columns = useMemo(() => columnsOf(first, !!wide, ns), [first, wide, ns]);
  const found = useMemo(
    () =>
      rows.filter(({ object }, index) => hasName(object?.metadata.name ?? "", find) && hasState(states?.[index] ?? "", state)),
    [rows, states, find, state],
  );

  const part = more.hasNextPage ? "The first " : found.length < rows.length ? `${found.length.toLocaleString("en")} of ` : "";
  return (
    <>
      <DataTable
        label={kind.kind}
        rows={found}
        columns={columns}
        empty={`No ${kind.plural} match${ns && kind.namespaced ? ` in ${ns}` : ""} at this moment`}
      />
      <p className="more">
        {rows.length > 0 && `${part}${count(rows.length, "object")}`}
        {more.hasNextPage && (
          <button type="button" disabled={more.isFetchingNextPage} onClick={() => more.fetchNextPage()}>
            Load more
          </button>
        )}
      </p>
    </>
  );
}
