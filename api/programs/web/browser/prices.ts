// Users' patches, and the ConfigMap `prices`, in which the tests of undo and restore make their mistakes.

import { as, type Cluster } from "./cluster";

/** Returns the revision. */
export function patch(cluster: Cluster, ns: string, user: string, object: string, change: object): string {
  const text = JSON.stringify(change);
  return cluster.kubectl(`-n ${ns} ${as(user)} patch ${object} -p ${text} -o jsonpath={.metadata.resourceVersion}`);
}

export const setPrices = (cluster: Cluster, ns: string, user: string, data: object) =>
  patch(cluster, ns, user, "cm/prices", { data });

export const prices = (cluster: Cluster, ns: string) => JSON.parse(cluster.kubectl(`-n ${ns} get cm/prices -o json`)).data;
