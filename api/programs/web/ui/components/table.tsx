// A table that renders only the rows in view. The URL's parameter `sort` has the title of the sorted column, after a `-` if descending.

import { useVirtualizer } from "@tanstack/react-virtual";
import { type ReactNode, useMemo, useRef } from "react";
import { visible } from "../format";
import { setParams, useParams } from "../state/location";
import { LongName } from "./long-name";
import { Notice } from "./states";

const ROW_HEIGHT = 33;
const TEXT_ORDER = new Intl.Collator("en", { numeric: true });

type SortKey = string | number;

export interface Column<T> {
  title: string;
  /** What the column shows unless it has `cell`, and is sorted by unless it has `sortKeys`. */
  value: (row: T) => SortKey;
  /** One for each row. */
  sortKeys?: (rows: T[]) => SortKey[];
  cell?: (row: T) => ReactNode;
  className?: string;
}

/** A column of texts that may be long, and differ only at their ends. */
export function nameColumn<T>(title: string, value: (row: T) => string): Column<T> {
  return { title, value, cell: (row) => <LongName text={value(row)} /> };
}

interface Props<T> {
  label: string;
  rows: T[];
  columns: Column<T>[];
  empty: string;
  isSelected?: (row: T) => boolean;
  /** The titles of the columns that can be sorted. The default is all. */
  sortable?: string[];
}

function compare(one: SortKey, other: SortKey): number {
  if (typeof one === "number" && typeof other === "number") return one === other ? 0 : one - other;
  return TEXT_ORDER.compare(String(one), String(other));
}

function sortedBy<T>(rows: T[], column: Column<T>, isDescending: boolean): T[] {
  const keys = column.sortKeys?.(rows) ?? rows.map(column.value);
  const keyed = rows.map((row, index) => ({ row, key: keys[index] ?? "" }));
  keyed.sort((one, other) => (isDescending ? compare(other.key, one.key) : compare(one.key, other.key)));
  return keyed.map(({ row }) => row);
}

/** A click sorts upwards, then downwards, and then not at all. */
function Heading({ title }: { title: string }) {
  const { sort } = useParams();
  const order = sort === title ? "ascending" : sort === `-${title}` ? "descending" : undefined;
  const next = order === "ascending" ? `-${title}` : order === "descending" ? "" : title;
  return (
    <th aria-sort={order}>
      <button type="button" onClick={() => setParams({ sort: next }, true)}>
        {title}
      </button>
    </th>
  );
}

export function DataTable<T>({ label, rows, columns, empty, isSelected, sortable }: Props<T>) {
  const { sort } = useParams();
  const canSort = (title: string) => sortable?.includes(title) ?? true;
  const column = columns.find(({ title }) => (sort === title || sort === `-${title}`) && canSort(title));
  const sorted = useMemo(() => (column ? sortedBy(rows, column, sort !== column.title) : rows), [rows, column, sort]);

  const scroller = useRef<HTMLDivElement>(null);
  const virtualizer = useVirtualizer({
    count: sorted.length,
    getScrollElement: () => scroller.current,
    estimateSize: () => ROW_HEIGHT,
    overscan: 12,
  });
  const shown = virtualizer.getVirtualItems();
  if (rows.length === 0) return <Notice title={empty} />;

  return (
    <div className="table" ref={scroller}>
      <table aria-label={label} aria-rowcount={rows.length + 1}>
        <thead>
          <tr>
            {columns.map(({ title }) => (canSort(title) ? <Heading key={title} title={title} /> : <th key={title}>{title}</th>))}
          </tr>
        </thead>
        <tbody>
          <tr style={{ height: shown[0]?.start ?? 0 }} />
          {shown.map(({ index }) => {
            const row = sorted[index];
            if (row === undefined) return null;
            return (
              <tr
                key={index}
                data-index={index}
                ref={virtualizer.measureElement}
                aria-rowindex={index + 2}
                className={isSelected?.(row) ? "selected" : undefined}
              >
                {columns.map(({ title, value, cell, className }) => (
                  <td key={title} className={className} title={visible(String(value(row)))}>
                    {cell ? cell(row) : visible(String(value(row)))}
                  </td>
                ))}
              </tr>
            );
          })}
          <tr style={{ height: virtualizer.getTotalSize() - (shown.at(-1)?.end ?? 0) }} />
        </tbody>
      </table>
    </div>
  );
}
