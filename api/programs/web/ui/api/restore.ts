// The route that restores and undoes.

import { ApiError, request, withQuery } from "./client";
import { parseJson } from "./exact-json";
import type { RestoreItem, RestoreLine, RestoreRequest, RestoreResult } from "./types";

export type Report = RestoreResult & { items: RestoreItem[] };

/** The server has ended a restore with an error. */
export class RestoreError extends ApiError {
  /** The events that it wrote before. */
  readonly revisions: number[];

  constructor(code: number, message: string, revisions: number[]) {
    super(code, message);
    this.revisions = revisions;
  }
}

/** Asks for a stream of lines, which keeps the connection alive however long the restore takes. */
export async function restore(body: RestoreRequest, options: { signal?: AbortSignal; auditId?: string }): Promise<Report> {
  const url = withQuery("/reckon/v1/restore", { namespace: body.namespace ?? undefined, lines: true, maskSecrets: true });
  const lines = await readLines(await request(url, { body, ...options }));
  const progress = lines.filter((line) => "done" in line);
  const last = lines.at(-1);
  if (last && "error" in last) {
    const { code, message } = last.error as { code: number; message: string };
    throw new RestoreError(code, message, progress.at(-1)?.revisions ?? []);
  }
  if (!last || !("left" in last)) throw new ApiError(0, "the connection broke before the answer was complete");

  // A server of 0.6, which has no confirmations, does not mask.
  const isMasked = Boolean(body.confirmation ?? last.confirmation);
  const shown = (item: RestoreItem) => (isMasked || item.key.resource !== "secrets" ? item : { ...item, diff: [] });
  return { ...last, items: progress.flatMap((line) => line.items).map(shown) };
}

/** None if the connection breaks. */
async function readLines(response: Response): Promise<RestoreLine[]> {
  const text = await response.text().catch(() => "");
  const whole = text.split("\n").slice(0, -1);
  return whole.flatMap((line) => (line.trim() ? [parseJson<RestoreLine>(line)] : []));
}

/** Whether all that was selected is back or kept, and no pod goes on carrying the change. */
export function isComplete({ exitCode, left, conflicts, stalePods, unchecked }: Report): boolean {
  return exitCode !== 1 && ![left, conflicts, stalePods, unchecked].some((notes) => notes?.length);
}
