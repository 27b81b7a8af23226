// The change whose panel is open. The URL names its object too, because an event may have changed several.

import { keyId, parseKeyId } from "../api/kinds";
import type { Key } from "../api/types";
import { useParams } from "./location";

export interface SelectedChange {
  /** Any revision of the event. Without a key, it is that of the change itself. */
  revision: number;
  key?: Key;
}

export const NO_CHANGE = { change: "", changed: "" };

/** The parameters that open a change. */
export const changeParams = (revision: number, key?: Key | null) => ({ change: revision, changed: key ? keyId(key) : "" });

export function useSelectedChange(): SelectedChange | undefined {
  const { change, changed = "" } = useParams();
  const revision = Number(change);
  return revision > 0 ? { revision, key: parseKeyId(changed) } : undefined;
}
