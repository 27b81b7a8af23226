// Turns changes into the timeline's marks, and puts each into the lane of its workload or node.

import { when } from "../format";
import { nodeHealth, podHealth, workloadHealth } from "./health";
import { controllerOf, WORKLOADS } from "./kinds";
import type { Actor, Change, Key } from "./types";

/** The most important first. */
export const MARK_TYPES = ["failure", "restart", "rollout", "change"] as const;
export type MarkType = (typeof MARK_TYPES)[number];

interface Subject {
  kind: string;
  namespace: string;
  name: string;
}

/** It does not keep the change's object, because there are thousands of marks. */
export interface Mark {
  revision: number;
  time: number;
  when: string;
  type: MarkType;
  byPerson: boolean;
  /** A person, or a program that uses the API. */
  byUser: boolean;
  actor: string;
  text: string;
  key: Key;
  /** The changed object, or the one that an Event is about. */
  subject: Subject;
  owner?: Subject;
  node?: string;
}

export interface Lane extends Subject {
  id: string;
  key?: Key;
  marks: Mark[];
}

/** These only repeat what other marks show. */
const NOISE = /^(Lease|EndpointSlice|Endpoints|IPAddress)$/;
const WORKLOAD_KINDS = WORKLOADS.map(({ kind }) => kind);
const OWNER_DEPTH_MAX = 4;

function failureOf({ kind, object, intent, intentText, diff }: Change): string | undefined {
  if (intent === "Evict") return intentText;
  if (!object || !kind) return undefined;
  if (kind === "Event") return `${object.reason}: ${object.message}`;
  if (!diff?.some(({ path }) => /^status($|\.(conditions|phase|(initC|c)ontainerStatuses))/.test(path))) return undefined;
  const health = kind === "Pod" ? podHealth(object) : kind === "Node" ? nodeHealth(object) : workloadHealth(kind, object);
  const isFailure = kind === "Pod" || kind === "Node" ? health.tone === "bad" : /failed/i.test(health.text);
  return isFailure ? health.text : undefined;
}

function classify(change: Change): [MarkType, string] {
  const { kind, diff, intentText } = change;
  if (diff?.some(({ path, from, to }) => path.endsWith(".restartCount") && Number(to) > Number(from ?? 0))) {
    return ["restart", "A container restarted"];
  }
  const failure = failureOf(change);
  if (failure) return ["failure", failure];
  if (change.change === "deleted" && WORKLOAD_KINDS.includes(kind ?? "") && change.deletedBy && !controllerOf(change.object))
    return ["failure", intentText];
  const changesTemplate = WORKLOAD_KINDS.includes(kind ?? "") && diff?.some(({ path }) => path.startsWith("spec.template"));
  const addsRevision = change.change === "created" && (kind === "ReplicaSet" || kind === "ControllerRevision");
  return [changesTemplate || addsRevision ? "rollout" : "change", intentText];
}

export const isPerson = ({ kind, name, impersonator }: Actor) =>
  kind === "user" && (!!impersonator || !/^system:(node:|serviceaccount:|kube-)/.test(name));

export function markOf(change: Change): Mark | undefined {
  const { key, object, actor } = change;
  const kind = change.kind ?? key?.resource ?? "";
  if (!key || change.baseline || NOISE.test(kind)) return undefined;
  let subject = { kind, namespace: key.namespace, name: key.name };
  if (kind === "Event") {
    if (object?.type !== "Warning" || change.change === "deleted") return undefined;
    subject = { kind: "", namespace: "", name: "", ...object.involvedObject };
  }
  const controller = controllerOf(object);
  let owner = controller && { kind: controller.kind, namespace: key.namespace, name: controller.name };
  // A ReplicaSet's own changes may lie outside the range, so a pod's Deployment is found by name.
  const suffix = `-${object?.metadata.labels?.["pod-template-hash"]}`;
  if (owner?.kind === "ReplicaSet" && owner.name.endsWith(suffix)) {
    owner = { ...owner, kind: "Deployment", name: owner.name.slice(0, -suffix.length) };
  }
  const [type, text] = classify(change);
  const byPerson = isPerson(actor);
  const node = subject.kind === "Node" ? subject.name : (object?.spec?.nodeName ?? object?.source?.host);
  const [revision, time] = [change.changeRevision, Date.parse(change.time)];
  return {
    revision,
    time,
    when: when(change),
    type,
    byPerson,
    byUser: actor.kind === "user",
    actor: nameOf(actor),
    text,
    key,
    subject,
    owner,
    node,
  };
}

export const idOf = ({ kind, namespace, name }: Subject) => `${namespace}/${name}/${kind}`;

/** Lanes with failures come first, and then workloads. */
export function lanesOf(marks: Mark[], by: "workload" | "node"): Lane[] {
  const [owners, nodes, keys] = [new Map<string, Subject>(), new Map<string, string>(), new Map<string, Key>()];
  for (const { subject, owner, node, key } of marks) {
    if (owner) owners.set(idOf(subject), owner);
    if (node) nodes.set(idOf(subject), node);
    if (key.name === subject.name) keys.set(idOf(subject), key);
  }
  const lanes = new Map<string, Lane>();
  for (const mark of marks) {
    let subject = mark.subject;
    if (by === "node") {
      const name = nodes.get(idOf(subject));
      if (!name) continue;
      subject = { kind: "Node", namespace: "", name };
    }
    for (let depth = 0; by === "workload" && depth < OWNER_DEPTH_MAX; depth++) subject = owners.get(idOf(subject)) ?? subject;
    const id = idOf(subject);
    const known = WORKLOADS.find(({ kind }) => kind === subject.kind);
    const resource = known ? `${known.group}/${known.plural}` : subject.kind === "Node" ? "nodes" : undefined;
    const key = keys.get(id) ?? (resource ? { resource, namespace: subject.namespace, name: subject.name } : undefined);
    const lane = lanes.get(id) ?? { ...subject, id, key, marks: [] };
    lanes.set(id, lane);
    lane.marks.push(mark);
  }
  const rank = ({ kind, marks }: Lane) => {
    if (marks.some(({ type }) => type === "failure" || type === "restart")) return 0;
    return WORKLOAD_KINDS.includes(kind) ? 1 : marks.some((mark) => mark.byUser) ? 2 : 3;
  };
  // The objects that servers create by themselves, such as the default roles, would bury the rest.
  const ranked = [...lanes.values()].map((lane) => ({ lane, rank: rank(lane) }));
  const shown = ranked.filter(({ lane, rank }) => rank < 3 || lane.kind === "Node" || lane.kind === "Pod");
  const order = new Intl.Collator("en", { numeric: true });
  return shown.sort((a, b) => a.rank - b.rank || order.compare(a.lane.id, b.lane.id)).map(({ lane }) => lane);
}

/** In a mirror, it says how the author is known. */
export function nameOf({ name, client, certainty }: Actor): string {
  if (!certainty) return name;
  return name || client ? `${name || `unknown user by ${client}`} (${certainty})` : "unknown";
}
