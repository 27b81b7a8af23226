// A sortable table that renders only the rows in view.

import {
  type ColumnDef,
  createSortedRowModel,
  type RowData,
  rowSortingFeature,
  sortFn_alphanumeric,
  tableFeatures,
  useTable,
} from "@tanstack/react-table";
import { useVirtualizer } from "@tanstack/react-virtual";
import { type ReactNode, useRef } from "react";
import { visible } from "../format";
import { Notice } from "./states";

const ROW_HEIGHT = 33;
const FEATURES = tableFeatures({ rowSortingFeature, sortedRowModel: createSortedRowModel() });

export interface Column<T> {
  title: string;
  /** What the column is sorted by, and shows unless it has `cell`. */
  value: (row: T) => string | number;
  cell?: (row: T) => ReactNode;
  className?: string;
}

interface Props<T> {
  label: string;
  rows: T[];
  columns: Column<T>[];
  empty: string;
  isSelected?: (row: T) => boolean;
}

export function DataTable<T extends RowData>({ label, rows, columns, empty, isSelected }: Props<T>) {
  const definitions = columns.map(
    (column, index): ColumnDef<typeof FEATURES, T> => ({
      id: String(index),
      accessorFn: column.value,
      sortFn: sortFn_alphanumeric,
    }),
  );
  const table = useTable({ features: FEATURES, data: rows, columns: definitions });
  const sorted = table.getRowModel().rows;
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
            {table.getAllColumns().map((column, index) => {
              const order = column.getIsSorted();
              return (
                <th key={column.id} aria-sort={order ? (order === "asc" ? "ascending" : "descending") : undefined}>
                  <button type="button" onClick={column.getToggleSortingHandler()}>
                    {columns[index]?.title}
                  </button>
                </th>
              );
            })}
          </tr>
        </thead>
        <tbody>
          <tr style={{ height: shown[0]?.start ?? 0 }} />
          {shown.map(({ index }) => {
            const row = sorted[index]?.original;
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
