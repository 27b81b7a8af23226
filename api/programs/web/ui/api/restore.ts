// The route that restores and undoes.

import { ApiError, request, withQuery } from "./client";
import type { RestoreItem, RestoreLine, RestoreRequest, RestoreResult } from "./types";

export type Report = RestoreResult & { items: RestoreItem[] };

/** Asks for a stream of lines, which keeps the connection alive however long the restore takes. */
export async function restore(body: RestoreRequest, signal?: AbortSignal): Promise<Report> {
  const url = withQuery("/reckon/v1/restore", { namespace: body.namespace ?? undefined, lines: true });
  const text = await (await request(url, { body, signal })).text();
  const lines: RestoreLine[] = text.split("\n").flatMap((line) => (line.trim() ? [JSON.parse(line)] : []));
  const last = lines.at(-1);
  if (last && "error" in last) {
    const { code, message } = last.error as { code: number; message: string };
    throw new ApiError(code, message);
  }
  if (!last || !("left" in last)) throw new ApiError(0, "the connection broke during the restore");
  return { ...last, items: lines.flatMap((line) => ("done" in line ? line.items : [])) };
}
