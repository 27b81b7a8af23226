// Reads whole objects. In the past, one with a value that the user may not see is refused, and only a table has it, with a mask.

import { codeOf, json, TABLE } from "./client";
import type { KubeObject, List } from "./kubernetes";

interface TableOfObjects {
  rows: { object: KubeObject }[] | null;
  metadata: List["metadata"];
}

/** Throws the refusal again unless it may be due to a mask. */
async function withMasks(url: string, refusal: unknown, signal: AbortSignal): Promise<List> {
  if (codeOf(refusal) !== 403 || !url.startsWith("/at/")) throw refusal;
  const separator = url.includes("?") ? "&" : "?";
  const table = await json<TableOfObjects>(`${url}${separator}includeObject=Object`, { signal, accept: TABLE });
  return { items: table.rows?.map((row) => row.object) ?? [], metadata: table.metadata };
}

export const readList = (url: string, signal: AbortSignal): Promise<List> =>
  json<List>(url, { signal }).catch((error) => withMasks(url, error, signal));

export const readObject = (url: string, signal: AbortSignal): Promise<KubeObject> =>
  json<KubeObject>(url, { signal }).catch(async (error) => {
    const [object] = (await withMasks(url, error, signal)).items;
    if (!object) throw error;
    return object;
  });
