// The Events about an object, newest first.

import { useMemo } from "react";
import { EVENTS, type Kind, pathOf } from "../../api/kinds";
import type { KubeObject } from "../../api/kubernetes";
import { useListAt } from "../../api/queries";
import type { Key } from "../../api/types";
import { Badge } from "../../components/labels";
import { Loaded } from "../../components/states";
import { type Column, DataTable } from "../../components/table";
import { clock, visible } from "../../format";

const lastSeen = (event: KubeObject) => clock(event.lastTimestamp ?? event.eventTime ?? event.metadata.creationTimestamp ?? 0);

const COLUMNS: Column<KubeObject>[] = [
  { title: "Last seen (UTC)", value: (event) => lastSeen(event).slice(0, -4) },
  {
    title: "Type",
    value: ({ type = "" }) => type,
    cell: ({ type = "" }) => <Badge text={type} tone={type === "Warning" ? "bad" : "plain"} />,
  },
  { title: "Reason", value: ({ reason = "" }) => visible(reason) },
  { title: "Count", value: ({ count = 1 }) => count },
  { title: "Message", value: ({ message = "" }) => visible(message), className: "wrapped" },
];

export function Events({ kind, of }: { kind: Kind; of: Key }) {
  const name = of.name.replace(/[\\,=]/g, "\\$&");
  const query = useListAt(pathOf(EVENTS, of.namespace), {
    fieldSelector: `involvedObject.kind=${kind.kind},involvedObject.name=${name}`,
  });
  const rows = useMemo(() => query.data?.items.toSorted((a, b) => lastSeen(b).localeCompare(lastSeen(a))) ?? [], [query.data]);
  return (
    <Loaded query={query} what="Events">
      {() => <DataTable label="Events" rows={rows} columns={COLUMNS} empty="There are no Events about it at this moment" />}
    </Loaded>
  );
}
