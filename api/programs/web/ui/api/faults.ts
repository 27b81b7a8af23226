// The server's verdict on what is unhealthy at the slider's moment, which `why` and `plan` share.

import { useQuery } from "@tanstack/react-query";
import { useMemo } from "react";
import { SECOND } from "../format";
import { useParams } from "../state/location";
import { json, withQuery } from "./client";
import { type Health, isUnwell } from "./health";
import { caching } from "./queries";
import type { Faults, Key } from "./types";

/** It takes a core of the server, so it does not follow each revision. */
const REFRESH_MS = 10 * SECOND;

export function useFaults(namespace?: string) {
  const { at } = useParams();
  const url = withQuery("/reckon/v1/faults", { namespace, at });
  return useQuery({
    queryKey: [url],
    queryFn: ({ signal }) => json<Faults>(url, { signal }),
    ...caching(false),
    ...(!at && { staleTime: 0, refetchInterval: REFRESH_MS }),
  });
}

const idOf = (key: Key) => `${key.resource}/${key.namespace}/${key.name}`;

/** Adds to a badge, which only words an object's status, a fault that the status does not show. */
export function useJudge(namespace?: string) {
  const groups = useFaults(namespace).data?.groups;
  return useMemo(() => {
    const keys = groups?.flatMap(({ key, diagnosis, affected }) => [
      key,
      ...[...(diagnosis.path ?? []), ...affected].flatMap((it) => (it.symptom ? [it.key] : [])),
    ]);
    const faulty = new Set(keys?.map(idOf));
    return <T extends Health | undefined>(key: Key, own: T): Health | T =>
      faulty.has(idOf(key)) && !(own && isUnwell(own))
        ? { text: own ? `${own.text}, unhealthy` : "Unhealthy", tone: "warn" }
        : own;
  }, [groups]);
}
