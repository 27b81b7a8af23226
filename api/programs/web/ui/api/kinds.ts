// The kinds that the cluster serves, their paths, and the keys of their objects.

import { useQuery } from "@tanstack/react-query";
import { useParams } from "../state/location";
import { ApiError, json, pathAt, segment } from "./client";
import type { KubeObject, Owner } from "./kubernetes";
import { readObject } from "./objects";
import { caching, cachingCostly, firstChange, useGet } from "./queries";
import type { Key, Resource } from "./types";

export type Kind = Resource;

interface Discovery {
  items: {
    metadata: { name?: string };
    versions: {
      version: string;
      resources?: { resource: string; responseKind?: { kind: string }; scope: string; verbs?: string[] }[];
    }[];
  }[];
}

const AGGREGATED = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";

const builtIn = (group: string, kind: string, namespaced = true): Kind => {
  return { group, version: "v1", plural: `${kind.toLowerCase()}s`, kind, namespaced };
};

export const PODS = builtIn("", "Pod");
export const NODES = builtIn("", "Node", false);
export const EVENTS = builtIn("", "Event");
export const DEPLOYMENTS = builtIn("apps", "Deployment");
export const REPLICA_SETS = builtIn("apps", "ReplicaSet");
export const JOBS = builtIn("batch", "Job");
export const WORKLOADS = [
  DEPLOYMENTS,
  builtIn("apps", "StatefulSet"),
  builtIn("apps", "DaemonSet"),
  JOBS,
  builtIn("batch", "CronJob"),
];

/** As history names it: `apps/deployments`. */
export const resourceOf = (kind: Kind) => (kind.group ? `${kind.group}/${kind.plural}` : kind.plural);

export function pathOf(kind: Kind, namespace = "", name = ""): string {
  const root = kind.group ? `/apis/${kind.group}/${kind.version}` : `/api/${kind.version}`;
  const scope = kind.namespaced && namespace ? `/namespaces/${segment(namespace)}` : "";
  return `${root}${scope}/${kind.plural}${name && `/${segment(name)}`}`;
}

export function keyOf(kind: Kind, { metadata }: Pick<KubeObject, "metadata">): Key {
  return { resource: resourceOf(kind), namespace: metadata.namespace ?? "", name: metadata.name };
}

/** `deployments/web` */
export const keyText = (key: Key) => `${key.resource.split("/").at(-1)}/${key.name}`;

/** `apps/deployments/shop/web`, or `nodes//node-1` */
export const keyId = (key: Key) => `${key.resource}/${key.namespace}/${key.name}`;

export function parseKeyId(id: string): Key | undefined {
  const [, resource, namespace = "", name = ""] = /^(.+)\/([^/]*)\/([^/]+)$/.exec(id) ?? [];
  return resource ? { resource, namespace, name } : undefined;
}

export function controllerOf(object?: KubeObject): Owner | undefined {
  return object?.metadata.ownerReferences?.find((owner) => owner.controller);
}

/** Every kind that can be listed, in its preferred version. At a past moment that includes deleted custom kinds. */
export function useKinds(at = "") {
  const queryFn = async () => {
    const roots = ["/api", "/apis"].map((path) => json<Discovery>(pathAt(at, path), { accept: AGGREGATED }));
    const kinds = new Map<string, Kind>();
    for (const { metadata, versions } of (await Promise.all(roots)).flatMap((root) => root.items)) {
      for (const { version, resources = [] } of versions) {
        for (const { resource: plural, responseKind, scope, verbs } of resources) {
          const names = { group: metadata.name ?? "", version, plural, kind: responseKind?.kind ?? plural };
          const kind = { ...names, namespaced: scope === "Namespaced" };
          if (verbs?.includes("list") && !kinds.has(resourceOf(kind))) kinds.set(resourceOf(kind), kind);
        }
      }
    }
    return [...kinds.values()];
  };
  return useQuery({ queryKey: ["kinds", at], queryFn, ...cachingCostly(!at) });
}

/** The kind that a word such as `deploy` named at the slider's moment. It asks nothing without a word. */
export function useKind(word?: string, namespace?: string) {
  const { at } = useParams();
  return useGet<Kind>("/reckon/v1/resource", { resource: word, namespace, at }, !at, { enabled: !!word, isCostly: true });
}

/** An object at the slider's moment. A Secret is read from history, where the server masks its values. */
export function useObject(kind: Kind, key: Key) {
  const { at = "" } = useParams();
  const queryFn = async ({ signal }: { signal: AbortSignal }): Promise<KubeObject> => {
    if (resourceOf(kind) !== "secrets") return readObject(pathAt(at, pathOf(kind, key.namespace, key.name)), signal);
    const last = await firstChange({ ...key, until: at, unfold: true, objects: true }, signal);
    if (last?.object && last.change !== "deleted") return last.object;
    throw new ApiError(404, `the retained history has no version of secrets "${key.name}" at this moment`);
  };
  return useQuery({ queryKey: ["object", key, kind.version, at], queryFn, ...caching(!at) });
}
