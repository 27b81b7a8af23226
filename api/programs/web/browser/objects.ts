// Manifests for the tests, the screenshots and the benchmark.

export const namespace = (name: string) => ({ apiVersion: "v1", kind: "Namespace", metadata: { name } });

export function configMap(namespace: string, name: string, data: Record<string, string>) {
  return { apiVersion: "v1", kind: "ConfigMap", metadata: { namespace, name }, data };
}

/** Its rollout stops half of the pods at once, so that a bad one does harm. */
export function deployment(namespace: string, name: string, replicas: number, version = "1.4", cpu = "500m") {
  const labels = { app: name };
  const annotations = { "reckon.dev/simulated-cpu": "900m", "reckon.dev/simulated-memory": "2Gi" };
  const container = { name, image: `example.com/${name}:${version}`, resources: { requests: { cpu, memory: "1Gi" } } };
  const spec = {
    replicas,
    selector: { matchLabels: labels },
    strategy: { rollingUpdate: { maxUnavailable: "50%" } },
    template: { metadata: { labels, annotations }, spec: { containers: [container] } },
  };
  return { apiVersion: "apps/v1", kind: "Deployment", metadata: { namespace, name, labels }, spec };
}

/** A rollout that asks for 500 cores instead of 500m, and so fits no node. */
export function badRollout(container: string) {
  const containers = [{ name: container, image: `example.com/${container}:1.5`, resources: { requests: { cpu: "500" } } }];
  return JSON.stringify({ spec: { template: { spec: { containers } } } });
}

export function secret(namespace: string, name: string, stringData: Record<string, string>) {
  return { apiVersion: "v1", kind: "Secret", metadata: { namespace, name }, stringData };
}

/** A Deployment whose pods stay pending, and so cost little. */
export function unscheduled(namespace: string, name: string, replicas: number) {
  const workload = deployment(namespace, name, replicas);
  Object.assign(workload.spec.template.spec, { schedulerName: "none" });
  return workload;
}

/** A custom kind with a column of its own. */
export const BERTHS = {
  apiVersion: "apiextensions.k8s.io/v1",
  kind: "CustomResourceDefinition",
  metadata: { name: "berths.example.com" },
  spec: {
    group: "example.com",
    scope: "Namespaced",
    names: { plural: "berths", kind: "Berth" },
    versions: [
      {
        name: "v1",
        served: true,
        storage: true,
        schema: { openAPIV3Schema: { type: "object", "x-kubernetes-preserve-unknown-fields": true } },
        additionalPrinterColumns: [{ name: "Ship", type: "string", jsonPath: ".spec.ship" }],
      },
    ],
  },
};

export function berth(namespace: string, name: string, ship: string) {
  return { apiVersion: "example.com/v1", kind: "Berth", metadata: { namespace, name }, spec: { ship } };
}
