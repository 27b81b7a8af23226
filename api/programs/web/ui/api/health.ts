// The state of a pod, a node or a workload in a few words.

import type { KubeObject } from "./kubernetes";
import type { HealthState } from "./types";

export type Tone = "good" | "warn" | "bad" | "plain";

export interface Health {
  text: string;
  tone: Tone;
}

const STATES: Record<HealthState, Health> = {
  asAsked: { text: "As asked", tone: "plain" },
  inProgress: { text: "In progress", tone: "warn" },
  atRisk: { text: "At risk", tone: "warn" },
  failed: { text: "Failed", tone: "bad" },
  unknown: { text: "Unknown", tone: "plain" },
};

/** The server's verdict. A later release may add states. */
export const stateBadge = (state: HealthState): Health => STATES[state] ?? STATES.unknown;

const STARTING = ["Pending", "ContainerCreating", "PodInitializing", "SchedulingGated", "NotReady"];

const condition = (object: KubeObject, type: string) => object.status?.conditions?.find((found) => found.type === type);

/** For a word of the STATUS column of pods. */
export function podTone(status: string): Tone {
  if (status === "Running") return "good";
  if (["Completed", "Succeeded", "Terminating"].includes(status)) return "plain";
  return STARTING.includes(status) || /^Init:\d/.test(status) ? "warn" : "bad";
}

/** kubectl's STATUS column says `Running` also for a pod that is not ready, which only its READY column, such as `1/2`, tells. */
export function rowStatus(status: string, ready: string): string {
  const [count, all] = ready.split("/");
  return status === "Running" && all !== undefined && count !== all ? "NotReady" : status;
}

function podStatus(pod: KubeObject): string {
  if (pod.metadata.deletionTimestamp) return "Terminating";
  const { phase = "Pending", reason, containerStatuses = [], initContainerStatuses = [] } = pod.status ?? {};
  if (reason) return reason;
  if (condition(pod, "PodScheduled")?.status === "False") return condition(pod, "PodScheduled")?.reason ?? phase;
  for (const { state } of [...initContainerStatuses, ...containerStatuses]) {
    if (state?.waiting?.reason) return state.waiting.reason;
    if (state?.terminated?.exitCode) return state.terminated.reason ?? "Error";
  }
  return phase === "Running" && condition(pod, "Ready")?.status !== "True" ? "NotReady" : phase;
}

export function podHealth(pod: KubeObject): Health {
  const text = podStatus(pod);
  return { text, tone: podTone(text) };
}

export function nodeHealth(node: KubeObject): Health {
  if (condition(node, "Ready")?.status !== "True") return { text: "NotReady", tone: "bad" };
  const pressure = node.status?.conditions?.find(({ type, status }) => type.endsWith("Pressure") && status === "True");
  if (pressure) return { text: pressure.type, tone: "warn" };
  return node.spec?.unschedulable ? { text: "Cordoned", tone: "warn" } : { text: "Ready", tone: "good" };
}

export function workloadHealth(kind: string, workload: KubeObject): Health {
  const { spec = {}, status = {} } = workload;
  if (kind === "CronJob") return { text: spec.suspend ? "Suspended" : (spec.schedule ?? ""), tone: "plain" };
  if (kind === "Job") {
    if (condition(workload, "Failed")?.status === "True") return { text: "Failed", tone: "bad" };
    if (condition(workload, "Complete")?.status === "True") return { text: "Complete", tone: "good" };
    return { text: `${status.succeeded ?? 0}/${spec.completions ?? 1} complete`, tone: "plain" };
  }
  const wanted = status.desiredNumberScheduled ?? spec.replicas ?? 0;
  const ready = status.numberReady ?? status.readyReplicas ?? 0;
  const updated = kind === "ReplicaSet" ? wanted : (status.updatedNumberScheduled ?? status.updatedReplicas ?? 0);
  const text = `${ready}/${wanted} ready`;
  // A StatefulSet's condition Progressing is false after a successful Recreate.
  const hasMissedDeadline = kind === "Deployment" && condition(workload, "Progressing")?.status === "False";
  if (hasMissedDeadline) return { text: `${text}, rollout failed`, tone: "bad" };
  if (wanted === 0) return { text, tone: "plain" };
  if (ready === 0) return { text, tone: "bad" };
  if (updated < wanted || (status.replicas ?? 0) > updated) return { text: `${text}, ${updated} updated`, tone: "warn" };
  return { text, tone: ready < wanted ? "warn" : "good" };
}

export function healthOf(kind: string, object: KubeObject): Health | undefined {
  if (kind === "Pod") return podHealth(object);
  if (kind === "Node") return nodeHealth(object);
  return /^(Deployment|(Replica|Stateful|Daemon)Set|(Cron)?Job)$/.test(kind) ? workloadHealth(kind, object) : undefined;
}

export const isUnwell = ({ tone }: Health) => tone === "bad" || tone === "warn";
