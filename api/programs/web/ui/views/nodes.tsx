// The nodes with their pods and load. Pods are read as the server's table, which is a tenth the size of the objects.

import { useMemo, useState } from "react";
import { TABLE } from "../api/client";
import { isUnwell, nodeHealth, podTone, rowStatus } from "../api/health";
import { keyOf, NODES, PODS, pathOf } from "../api/kinds";
import type { KubeObject, List, Resources, Table } from "../api/kubernetes";
import { useAt, useGet, useListAt } from "../api/queries";
import { CheckField } from "../components/fields";
import { Badge, Gauge } from "../components/labels";
import { ObjectLink } from "../components/link";
import { FindField, hasName } from "../components/row-filter";
import { Failure, Loaded, Notice } from "../components/states";
import { bytes, cores, count, quantity } from "../format";
import { useParams } from "../state/location";

const NODES_PER_PAGE = 24;
const SQUARES_MAX = 250;

interface PodRow {
  name: string;
  status: string;
  /** It no longer counts against the node's capacity. */
  isFinished: boolean;
}

function podsByNode(table?: Table): Map<string, PodRow[]> {
  const column = (title: string) => table?.columnDefinitions.findIndex(({ name }) => name === title) ?? -1;
  const [name, ready, status, node] = [column("Name"), column("Ready"), column("Status"), column("Node")];
  const byNode = new Map<string, PodRow[]>();
  for (const { cells, conditions } of table?.rows ?? []) {
    const pods = byNode.get(String(cells[node])) ?? [];
    byNode.set(String(cells[node]), pods);
    pods.push({
      name: String(cells[name]),
      status: rowStatus(String(cells[status]), String(cells[ready])),
      isFinished: !!conditions,
    });
  }
  return byNode;
}

export function Nodes() {
  const { at, ns, find, unwell } = useParams();
  const [limit, setLimit] = useState(NODES_PER_PAGE);
  const nodes = useListAt(pathOf(NODES));
  const pods = useAt<Table>(pathOf(PODS, ns), { includeObject: "None" }, { accept: TABLE });
  const metrics = useGet<List>("/apis/metrics.k8s.io/v1beta1/nodes", {}, true, { enabled: !at });
  const byNode = useMemo(() => podsByNode(pods.data), [pods.data]);
  const usage = new Map(at ? [] : metrics.data?.items.map((node) => [node.metadata.name, node.usage]));
  const order = new Intl.Collator("en", { numeric: true });
  const rank = (node: KubeObject) => (isUnwell(nodeHealth(node)) ? 0 : 1);
  const unscheduled = byNode.get("<none>")?.length;
  return (
    <>
      <div className="toolbar">
        <h1>Nodes</h1>
        <FindField />
        <CheckField label="Only unhealthy" name="unwell" />
        <p className="muted">
          {!!unscheduled && `${count(unscheduled, "pod")} without a node. `}
          {ns && `Only pods in ${ns} are counted. `}
          {at && "Usage is not kept in history; a node's page has its pods' requests."}
        </p>
      </div>
      <Loaded query={nodes} what="nodes">
        {({ items }) => {
          const found = items.filter((node) => hasName(node.metadata.name, find) && (!unwell || isUnwell(nodeHealth(node))));
          found.sort((a, b) => rank(a) - rank(b) || order.compare(a.metadata.name, b.metadata.name));
          if (found.length === 0) return <Notice title="No nodes match at this moment" />;
          return (
            <div className="stack" aria-busy={pods.isPending || pods.isPlaceholderData}>
              {pods.error && <Failure error={pods.error} title="The pods cannot be shown" />}
              <div className="cards nodes">
                {found.slice(0, limit).map((node) => {
                  const { name } = node.metadata;
                  return <NodeCard key={name} node={node} pods={pods.data && (byNode.get(name) ?? [])} usage={usage.get(name)} />;
                })}
              </div>
              {found.length > limit && (
                <button type="button" onClick={() => setLimit(limit + 4 * NODES_PER_PAGE)}>
                  Show more of {count(found.length, "node")}
                </button>
              )}
            </div>
          );
        }}
      </Loaded>
    </>
  );
}

function NodeCard({ node, pods, usage }: { node: KubeObject; pods?: PodRow[]; usage?: Resources }) {
  const { ns } = useParams();
  const capacity = node.status?.allocatable ?? {};
  const unwell = pods?.filter(({ status }) => podTone(status) === "bad").length;
  return (
    <section className="card" aria-label={node.metadata.name}>
      <h2 className="row">
        <ObjectLink of={keyOf(NODES, node)}>{node.metadata.name}</ObjectLink>
        {!!unwell && <Badge text={`${unwell} failing`} tone="bad" />}
        <Badge {...nodeHealth(node)} />
      </h2>
      {usage && <Gauge label="CPU used" used={quantity(usage.cpu)} of={quantity(capacity.cpu)} format={cores} />}
      {usage && <Gauge label="Memory used" used={quantity(usage.memory)} of={quantity(capacity.memory)} format={bytes} />}
      {pods && (
        <Gauge
          label={ns ? `Pods in ${ns}` : "Pods"}
          used={pods.filter((pod) => !pod.isFinished).length}
          of={quantity(capacity.pods)}
        />
      )}
      <div className="squares">
        {pods?.slice(0, SQUARES_MAX).map(({ name, status }, index) => (
          <i key={index} className={podTone(status)} title={`${name}: ${status}`} />
        ))}
      </div>
    </section>
  );
}
