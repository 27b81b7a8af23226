// The workloads of the chosen namespace at the slider's moment. A kind that the user may not list does not hide the others.

import { useQuery } from "@tanstack/react-query";
import { useCallback } from "react";
import { visible } from "../format";
import { useParams } from "../state/location";
import { codeOf, pathAt } from "./client";
import { useJudge } from "./faults";
import { type Health, workloadHealth } from "./health";
import { controllerOf, type Kind, keyOf, pathOf, WORKLOADS } from "./kinds";
import type { KubeObject } from "./kubernetes";
import { readList } from "./objects";
import { caching } from "./queries";

export interface Workload {
  kind: Kind;
  object: KubeObject;
  health: Health;
}

export function useWorkloads() {
  const { at = "", ns = "" } = useParams();
  const queryFn = async ({ signal }: { signal: AbortSignal }) => {
    const refusals = new Map<string, unknown>();
    const lists = WORKLOADS.map(async (kind): Promise<Workload[]> => {
      try {
        const { items } = await readList(pathAt(at, pathOf(kind, ns)), signal);
        const own = items.filter((object) => controllerOf(object)?.kind !== "CronJob");
        return own.map((object) => ({ kind, object, health: workloadHealth(kind.kind, object) }));
      } catch (error) {
        if (codeOf(error) !== 403) throw error;
        refusals.set(kind.plural, error);
        return [];
      }
    });
    const items = (await Promise.all(lists)).flat();
    if (refusals.size === WORKLOADS.length) throw refusals.get("deployments");
    return { items, forbidden: [...refusals.keys()] };
  };
  const judge = useJudge(ns);
  const select = useCallback(
    (data: { items: Workload[]; forbidden: string[] }) => ({
      ...data,
      items: data.items.map((it) => ({ ...it, health: judge(keyOf(it.kind, it.object), it.health) })),
    }),
    [judge],
  );
  return useQuery({ queryKey: ["workloads", at, ns], queryFn, select, ...caching(!at) });
}

export function imagesOf({ spec }: KubeObject): string {
  const pod = spec?.jobTemplate?.spec?.template?.spec ?? spec?.template?.spec ?? spec;
  return visible(pod?.containers?.map((container) => container.image).join(", ") ?? "");
}
