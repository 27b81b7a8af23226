// The server's verdict on what is unhealthy at the slider's moment, which `why` and `plan` share.

import { useQuery } from "@tanstack/react-query";
import { useMemo } from "react";
import { SECOND } from "../format";
import { useParams } from "../state/location";
import { json, withQuery } from "./client";
import { type Health, stateBadge } from "./health";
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

/** Gives a badge, which only words an object's status, the server's verdict on that object. */
export function useJudge(namespace?: string) {
  const groups = useFaults(namespace).data?.groups;
  return useMemo(() => {
    const steps = groups?.flatMap(({ key, diagnosis, affected }) => [
      { key, state: diagnosis.state },
      ...[...(diagnosis.path ?? []), ...affected].filter((it) => it.symptom),
    ]);
    const states = new Map(steps?.map(({ key, state }) => [idOf(key), state]));
    return <T extends Health | undefined>(key: Key, own: T): Health | T => {
      const state = states.get(idOf(key));
      if (!state || state === "asAsked") return own;
      const { text, tone } = stateBadge(state);
      if (!own) return { text, tone };
      return { text: own.tone === tone ? own.text : `${own.text}, ${text.toLowerCase()}`, tone };
    };
  }, [groups]);
}
