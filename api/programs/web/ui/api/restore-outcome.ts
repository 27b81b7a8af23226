// Sends a confirmed restore once, and finds out what it has written, even if its answer is lost.

import { MINUTE, SECOND } from "../format";
import { codeOf, json, withQuery } from "./client";
import { isComplete, type Report, RestoreError, restore } from "./restore";
import type { RequestOutcome, RestoreRequest } from "./types";

/** A server that is cut off from the others goes on trying a write for this long. */
const REQUEST_TIMEOUT_MS = MINUTE;
const LOOKUP_TIMEOUT_MS = 10 * SECOND;
/** No answer, none through `reckon console`, and a write whose outcome the server does not know. */
const UNKNOWN_CODES = [0, 502, 504];

export type Outcome =
  | { state: "sent" }
  /** `revisions` are those that are known so far. */
  | { state: "unknown"; auditId: string; cause: Error; revisions: number[] }
  | { state: "answered"; report: Report }
  | { state: "failed"; error: Error; revisions: number[] }
  /** The answer was lost, and history has told the rest. */
  | { state: "found"; revisions: number[]; isComplete: boolean };

/** Yields each state until the outcome is known. `signal` ends the search for it, and never the restore. */
export async function* carryOut(body: RestoreRequest, signal: AbortSignal): AsyncGenerator<Outcome> {
  const auditId = crypto.randomUUID();
  yield { state: "sent" };

  let cause: Error;
  try {
    const report = await restore(body, { auditId });
    // A browser sends a request again by itself if a reused connection breaks, and that one finds nothing left to do.
    const earlier = report.revisions.length === 0 ? await writtenBy(auditId, body).catch(() => []) : [];
    if (earlier.length === 0) return yield { state: "answered", report };
    cause = new Error("the connection broke before the answer came");
  } catch (error) {
    cause = error as Error;
    const revisions = error instanceof RestoreError ? error.revisions : [];
    if (!UNKNOWN_CODES.includes(codeOf(error) ?? 0)) return yield { state: "failed", error: cause, revisions };
  }
  yield* search(body, { state: "unknown", auditId, cause, revisions: [] }, signal);
}

async function* search(
  body: RestoreRequest,
  unknown: Outcome & { state: "unknown" },
  signal: AbortSignal,
): AsyncGenerator<Outcome> {
  const deadline = performance.now() + REQUEST_TIMEOUT_MS;
  let checked: number[] = [];
  yield unknown;

  while (!signal.aborted) {
    const isLast = performance.now() >= deadline;
    try {
      const revisions = await writtenBy(unknown.auditId, body);
      if (revisions.length > checked.length) {
        yield { ...unknown, revisions };
        const rest = await restore(recheck(body), { signal });
        if (rest.items.length === 0) return yield { state: "found", revisions, isComplete: isComplete(rest) };
        checked = revisions;
      }
      if (isLast) return yield { state: "found", revisions, isComplete: false };
    } catch (error) {
      // Every refused request goes to the audit log, so none is repeated. Any other failure may pass.
      if (codeOf(error) === 401 || codeOf(error) === 403) return yield { ...unknown, cause: error as Error };
    }
    await new Promise((resolve) => setTimeout(resolve, SECOND));
  }
}

/** The revisions of a request's events. */
async function writtenBy(id: string, { namespace }: RestoreRequest): Promise<number[]> {
  const url = withQuery("/reckon/v1/history", { id, namespace: namespace ?? undefined });
  try {
    return (await json<RequestOutcome>(url, { signal: AbortSignal.timeout(LOOKUP_TIMEOUT_MS) })).revisions;
  } catch (error) {
    if (codeOf(error) === 404) return [];
    throw error;
  }
}

/** The dry run that shows what is left to do. Without a moment, an undo knows its own earlier run. */
function recheck(body: RestoreRequest): RestoreRequest {
  return { ...body, at: body.undo ? undefined : body.at, confirmation: undefined, dryRun: true };
}
