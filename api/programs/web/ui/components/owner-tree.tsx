// The objects that a workload owns, down to its pods.

import { healthOf } from "../api/health";
import { JOBS, type Kind, keyOf, PODS, pathOf, REPLICA_SETS } from "../api/kinds";
import type { KubeObject, Selector } from "../api/kubernetes";
import { useListAt } from "../api/queries";
import { imagesOf } from "../api/workloads";
import { count } from "../format";
import { Badge } from "./labels";
import { ObjectLink } from "./link";
import { Loaded } from "./states";

const CHILDREN_MAX = 200;

export const OWNED: Record<string, Kind | undefined> = {
  Deployment: REPLICA_SETS,
  CronJob: JOBS,
  ReplicaSet: PODS,
  StatefulSet: PODS,
  DaemonSet: PODS,
  Job: PODS,
};

function selectorText({ matchLabels = {}, matchExpressions = [] }: Selector = {}): string {
  const terms = matchExpressions.map(({ key, operator, values = [] }) => {
    if (operator === "Exists" || operator === "DoesNotExist") return operator === "Exists" ? key : `!${key}`;
    return `${key} ${operator.toLowerCase()} (${values.join(",")})`;
  });
  return [...Object.entries(matchLabels).map(([key, value]) => `${key}=${value}`), ...terms].join(",");
}

export function OwnerTree({ kind, object }: { kind: Kind; object: KubeObject }) {
  return (
    <ul className="tree" aria-label="Owner tree">
      <Branch kind={kind} object={object} />
    </ul>
  );
}

function Branch({ kind, object }: { kind: Kind; object: KubeObject }) {
  const [health, owned] = [healthOf(kind.kind, object), OWNED[kind.kind]];
  const isEmpty = kind === REPLICA_SETS && !object.spec?.replicas && !object.status?.replicas;
  const restarts = object.status?.containerStatuses?.reduce((sum, { restartCount = 0 }) => sum + restartCount, 0);
  return (
    <li>
      <div>
        <span className="muted">{kind.kind}</span>
        <ObjectLink of={keyOf(kind, object)}>{object.metadata.name}</ObjectLink>
        {health && <Badge {...health} />}
        <span className="muted">{kind === PODS ? object.spec?.nodeName : imagesOf(object)}</span>
        {!!restarts && <Badge text={count(restarts, "restart")} tone="warn" />}
      </div>
      {owned && !isEmpty && <Children kind={owned} owner={object} />}
    </li>
  );
}

function Children({ kind, owner }: { kind: Kind; owner: KubeObject }) {
  const query = useListAt(pathOf(kind, owner.metadata.namespace), { labelSelector: selectorText(owner.spec?.selector) });
  return (
    <Loaded query={query} what={kind.plural}>
      {({ items }) => {
        const own = items.filter(({ metadata }) => metadata.ownerReferences?.some(({ uid }) => uid === owner.metadata.uid));
        own.sort((a, b) => b.metadata.creationTimestamp?.localeCompare(a.metadata.creationTimestamp ?? "") ?? 0);
        return (
          <ul>
            {own.slice(0, CHILDREN_MAX).map((object) => (
              <Branch key={object.metadata.uid} kind={kind} object={object} />
            ))}
            {own.length > CHILDREN_MAX && <li className="muted">and {own.length - CHILDREN_MAX} more</li>}
          </ul>
        );
      }}
    </Loaded>
  );
}
