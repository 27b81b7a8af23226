// Says on a deleted object's page who deleted it, and leads to its last state and to the undo.

import { useQuery } from "@tanstack/react-query";
import { json, withQuery } from "../../api/client";
import { keyId } from "../../api/kinds";
import { cachingCostly, firstChange, MASKED } from "../../api/queries";
import type { Chain, Link as Change, Key } from "../../api/types";
import { ActorName } from "../../components/labels";
import { ChangeLink, Link, ObjectLink, UndoLink } from "../../components/link";
import { when } from "../../format";
import { useParams } from "../../state/location";

interface Deletion {
  /** The change that began to delete the object. */
  start: Change;
  /** The first of its known causes, or `start` itself. */
  root: Change;
}

async function findDeletion(of: Key, until: string, signal: AbortSignal): Promise<Deletion | null> {
  const last = await firstChange({ ...of, until, unfold: true }, signal);
  if (last?.change !== "deleted") return null;

  const url = withQuery("/reckon/v1/why", { ...of, at: last.revision, state: true, ...MASKED });
  const chain = (await json<Chain>(url, { signal })).state?.deletion?.chain ?? [];
  return { start: chain[0] ?? last, root: chain.at(-1) ?? last };
}

/** For an object that is missing at the slider's moment, its deletion before that. For one of the past, a deletion that still holds. */
export function useDeletion(of: Key, isMissing: boolean): Deletion | undefined {
  const { at = "" } = useParams();
  const until = isMissing ? at : "";
  const enabled = isMissing || !!at;
  const query = useQuery({
    queryKey: ["deletion", of, isMissing, until],
    queryFn: ({ signal }) => findDeletion(of, until, signal),
    enabled,
    ...cachingCostly(!until),
  });
  return (enabled && query.data) || undefined;
}

export function Deleted({ of, deletion: { start, root }, isMissing }: { of: Key; deletion: Deletion; isMissing: boolean }) {
  const isByUser = root.actor.kind === "user" && root.intent.startsWith("Delete");
  const other = root.key && keyId(root.key) !== keyId(of) ? root.key : undefined;
  return (
    <section className="card deleted" aria-label="Deletion">
      <p>
        <strong>{isMissing ? "Deleted" : "Deleted later,"}</strong> at {when(start)} UTC by{" "}
        <ActorName actor={isByUser ? root.actor : start.actor} />
        {other && (
          <>
            {isByUser ? ", with " : ", after a change of "}
            <ObjectLink of={other} />
          </>
        )}
        {other && !isByUser && (
          <>
            {" "}
            by <ActorName actor={root.actor} />
          </>
        )}
        .
      </p>
      <div className="actions">
        {isMissing && (
          <Link className="button" to="object" query={{ ...of, at: start.first - 1, end: "" }}>
            Last state
          </Link>
        )}
        <ChangeLink className="button" revision={root.revision} of={root.key}>
          Show the change
        </ChangeLink>
        {isByUser && (
          <UndoLink revision={root.revision} of={root.key}>
            Undo…
          </UndoLink>
        )}
      </div>
    </section>
  );
}
