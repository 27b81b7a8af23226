// The server's verdict on what is unhealthy at the slider's moment, which `why` and `plan` share.

import { useMemo } from "react";
import { useParams } from "../state/location";
import { type Health, stateBadge } from "./health";
import { keyId } from "./kinds";
import { useGet } from "./queries";
import type { Faults, Key } from "./types";

/** It takes a core of the server, so it does not follow each revision. */
export function useFaults(namespace?: string) {
  const { at } = useParams();
  return useGet<Faults>("/reckon/v1/faults", { namespace, at }, !at, { isCostly: true });
}

/** Gives a badge, which only words an object's status, the server's verdict on that object. */
export function useJudge(namespace?: string) {
  const groups = useFaults(namespace).data?.groups;
  return useMemo(() => {
    const steps = groups?.flatMap(({ key, diagnosis, affected }) => [
      { key, state: diagnosis.state },
      ...[...(diagnosis.path ?? []), ...affected].filter((it) => it.symptom),
    ]);
    const states = new Map(steps?.map(({ key, state }) => [keyId(key), state]));
    return <T extends Health | undefined>(key: Key, own: T): Health | T => {
      const state = states.get(keyId(key));
      if (!state || state === "asAsked") return own;
      const { text, tone } = stateBadge(state);
      if (!own) return { text, tone };
      return { text: own.tone === tone ? own.text : `${own.text}, ${text.toLowerCase()}`, tone };
    };
  }, [groups]);
}
