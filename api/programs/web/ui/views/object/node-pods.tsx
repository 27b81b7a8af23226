// A node's pods, and what they request of it as the scheduler counts that.

import { useMemo } from "react";
import { podHealth } from "../../api/health";
import { keyId, keyOf, PODS, pathOf } from "../../api/kinds";
import type { KubeObject } from "../../api/kubernetes";
import { useGet, useListAt } from "../../api/queries";
import type { NodeRequests, Requested } from "../../api/types";
import { Badge, Gauge } from "../../components/labels";
import { ObjectLink } from "../../components/link";
import { FindField, hasName, hasState, StateField } from "../../components/row-filter";
import { Loaded } from "../../components/states";
import { type Column, DataTable, nameColumn } from "../../components/table";
import { bytes, cores, quantity, visible } from "../../format";
import { useParams } from "../../state/location";

interface Row {
  pod: KubeObject;
  /** Undefined for a pod that has finished. */
  requested?: Requested;
}

function requestColumn(title: string, resource: keyof Requested, format: (amount: number) => string): Column<Row> {
  return {
    title,
    value: ({ requested }) => (requested ? format(requested[resource]) : ""),
    sortKeys: (rows) => rows.map(({ requested }) => requested?.[resource] ?? 0),
  };
}

const COLUMNS: Column<Row>[] = [
  nameColumn("Namespace", ({ pod }) => pod.metadata.namespace ?? ""),
  {
    title: "Pod",
    value: ({ pod }) => pod.metadata.name,
    cell: ({ pod }) => <ObjectLink of={keyOf(PODS, pod)}>{pod.metadata.name}</ObjectLink>,
  },
  { title: "Status", value: ({ pod }) => podHealth(pod).text, cell: ({ pod }) => <Badge {...podHealth(pod)} /> },
  requestColumn("CPU request", "cpu", cores),
  requestColumn("Memory request", "memory", bytes),
];

export function NodePods({ node }: { node: KubeObject }) {
  const { at, ns, find, state } = useParams();
  const { name } = node.metadata;
  const pods = useListAt(pathOf(PODS, ns), { fieldSelector: `spec.nodeName=${name}` });
  const requests = useGet<NodeRequests>("/reckon/v1/node-requests", { name, namespace: ns, at }, !at);
  const capacity = node.status?.allocatable ?? {};

  const rows = useMemo(() => {
    const byPod = new Map(requests.data?.pods.map(({ key, requested }) => [keyId(key), requested]));
    const found = pods.data?.items.filter((pod) => hasName(pod.metadata.name, find) && hasState(podHealth(pod).text, state));
    return found?.map((pod): Row => ({ pod, requested: byPod.get(keyId(keyOf(PODS, pod))) })) ?? [];
  }, [pods.data, requests.data, find, state]);

  return (
    <div className="stack">
      <section className="card" aria-label="Requests">
        <h2>
          Requests <small>of the pods in all namespaces</small>
        </h2>
        <Loaded query={requests} what="the requests">
          {({ total }) =>
            total ? (
              <div className="cards halves gauges">
                <Gauge label="CPU" used={total.cpu} of={quantity(capacity.cpu)} format={cores} />
                <Gauge label="Memory" used={total.memory} of={quantity(capacity.memory)} format={bytes} />
              </div>
            ) : (
              <p className="muted">The sums need the right to read the pods of all namespaces, and their history.</p>
            )
          }
        </Loaded>
      </section>
      <div className="toolbar">
        <FindField />
        <StateField states={pods.data?.items.map((pod) => podHealth(pod).text) ?? []} />
        {ns && <p className="muted">Only the pods in {visible(ns)} are listed.</p>}
      </div>
      <Loaded query={pods} what="pods">
        {() => <DataTable label="Pods" rows={rows} columns={COLUMNS} empty="No pods on this node match at this moment" />}
      </Loaded>
    </div>
  );
}
