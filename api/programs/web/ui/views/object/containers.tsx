// A pod's containers, with their state, restarts, last exit and limits.

import type { Container, ContainerState, ContainerStatus, KubeObject } from "../../api/kubernetes";
import { Badge } from "../../components/labels";
import { type Column, DataTable, nameColumn } from "../../components/table";
import { clock, visible } from "../../format";

type Row = Container & { status?: ContainerStatus };

function stateOf({ status }: Row): string {
  const { waiting, terminated, running } = status?.state ?? {};
  return visible(waiting?.reason ?? terminated?.reason ?? (running ? (status?.ready ? "Running" : "Not ready") : "Waiting"));
}

function exitText(exit: ContainerState["terminated"]): string {
  if (!exit) return "";
  return visible(
    `code ${exit.exitCode} (${exit.reason ?? "no reason"})${exit.finishedAt ? ` at ${clock(exit.finishedAt).slice(0, -4)}` : ""}`,
  );
}

const COLUMNS: Column<Row>[] = [
  nameColumn("Container", ({ name }) => name),
  nameColumn("Image", ({ image }) => image ?? ""),
  {
    title: "State",
    value: stateOf,
    cell: (row) => <Badge text={stateOf(row)} tone={row.status?.ready || stateOf(row) === "Completed" ? "good" : "warn"} />,
  },
  { title: "Restarts", value: ({ status }) => status?.restartCount ?? 0 },
  { title: "Last exit", value: ({ status }) => exitText(status?.state?.terminated ?? status?.lastState?.terminated) },
  {
    title: "Limits",
    value: ({ resources }) =>
      Object.entries(resources?.limits ?? {})
        .map((limit) => limit.join(" "))
        .join(", "),
  },
];

export function Containers({ pod: { spec, status } }: { pod: KubeObject }) {
  const statuses = [status?.initContainerStatuses, status?.containerStatuses, status?.ephemeralContainerStatuses].flatMap(
    (list) => list ?? [],
  );
  const containers = [spec?.initContainers, spec?.containers, spec?.ephemeralContainers].flatMap((list) => list ?? []);
  const rows = containers.map((container) => ({ ...container, status: statuses.find(({ name }) => name === container.name) }));
  return <DataTable label="Containers" rows={rows} columns={COLUMNS} empty="The pod has no containers" />;
}
