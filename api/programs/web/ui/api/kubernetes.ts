// The parts of Kubernetes' objects and lists that the console reads.

export interface Condition {
  type: string;
  status: string;
  reason?: string;
  message?: string;
}

export interface Owner {
  apiVersion: string;
  kind: string;
  name: string;
  uid: string;
  controller?: boolean;
}

export interface Metadata {
  name: string;
  namespace?: string;
  uid: string;
  creationTimestamp?: string;
  deletionTimestamp?: string;
  labels?: Record<string, string>;
  annotations?: Record<string, string>;
  ownerReferences?: Owner[];
  managedFields?: unknown;
}

export type Resources = Record<string, string | undefined>;

export interface PodSpec {
  nodeName?: string;
  containers?: Container[];
  initContainers?: Container[];
  ephemeralContainers?: Container[];
}

export interface Container {
  name: string;
  image?: string;
  resources?: { requests?: Resources; limits?: Resources };
}

export interface ContainerState {
  waiting?: { reason?: string };
  running?: object;
  terminated?: { reason?: string; exitCode?: number; finishedAt?: string };
}

export interface ContainerStatus {
  name: string;
  ready?: boolean;
  restartCount?: number;
  state?: ContainerState;
  lastState?: ContainerState;
}

export interface Selector {
  matchLabels?: Record<string, string>;
  matchExpressions?: { key: string; operator: string; values?: string[] }[];
}

/** Any object. The optional fields are those of pods, nodes, workloads and Events. */
export interface KubeObject {
  kind?: string;
  metadata: Metadata;
  spec?: PodSpec & {
    replicas?: number;
    completions?: number;
    selector?: Selector;
    template?: { spec?: PodSpec };
    jobTemplate?: { spec?: { template?: { spec?: PodSpec } } };
    schedule?: string;
    suspend?: boolean;
    unschedulable?: boolean;
  };
  status?: {
    phase?: string;
    reason?: string;
    conditions?: Condition[];
    containerStatuses?: ContainerStatus[];
    initContainerStatuses?: ContainerStatus[];
    ephemeralContainerStatuses?: ContainerStatus[];
    podIP?: string;
    replicas?: number;
    readyReplicas?: number;
    updatedReplicas?: number;
    desiredNumberScheduled?: number;
    updatedNumberScheduled?: number;
    numberReady?: number;
    succeeded?: number;
    allocatable?: Resources;
  };
  usage?: Resources;
  type?: string;
  reason?: string;
  message?: string;
  count?: number;
  lastTimestamp?: string | null;
  eventTime?: string | null;
  involvedObject?: { kind?: string; namespace?: string; name?: string };
  source?: { host?: string };
}

export interface List {
  items: KubeObject[];
  metadata: { continue?: string };
}

export interface Table {
  columnDefinitions: { name: string; priority: number; description: string }[];
  rows: { cells: unknown[]; conditions?: Condition[]; object?: { metadata: Metadata } }[] | null;
  metadata: { continue?: string };
}
