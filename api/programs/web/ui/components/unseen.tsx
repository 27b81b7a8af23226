// What an answer of history could not see.

import type { Unseen } from "../api/types";
import { visible } from "../format";

const REASONS: Record<string, string> = {
  rights: "for lack of rights",
  limit: "because of a limit",
  gap: "because of a gap in the recording",
  scope: "because the mirror does not record it",
  pruned: "because of pruning",
  unrecorded: "because it was not recorded",
  unknown: "because its recording is unknown",
};

export function NotSeen({ of = [] }: { of?: Unseen[] }) {
  return [...new Set(of.map(({ reason }) => reason))].map((reason) => (
    <p className="muted" key={reason}>
      Not seen, {REASONS[reason] ?? reason}: {visible(of.flatMap((it) => (it.reason === reason ? [it.what] : [])).join(", "))}.
    </p>
  ));
}
