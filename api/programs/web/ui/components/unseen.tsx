// What an answer of history has searched, and what it could not see.

import type { Coverage, Unseen } from "../api/types";
import { visible } from "../format";

const REASONS: Record<string, string> = {
  rights: "for lack of rights",
  limit: "because of a limit",
  gap: "because of a gap in the recording",
  scope: "because the mirror does not record it",
  pruned: "because of pruning",
  unrecorded: "because it was not recorded",
  unknown: "because its recording is unknown",
  outside: "because history has no such record",
};

interface SearchedProps {
  coverage?: Coverage | null;
  /** Further pages have not been read yet. */
  isUnfinished: boolean;
  isOldestFirst: boolean;
}

export function Searched({ coverage, isUnfinished, isOldestFirst }: SearchedProps) {
  if (!coverage) return null;
  return (
    <p className="muted">
      {isUnfinished ? `Searched so far: only the ${isOldestFirst ? "oldest" : "newest"} of the` : "Searched:"}{" "}
      {visible(coverage.text)}.
    </p>
  );
}

/** What any of the pages could not see, each part once. */
export function unseenOf(pages: { unseen?: Unseen[] }[]): Unseen[] {
  const all = pages.flatMap((page) => page.unseen ?? []);
  return [...new Map(all.map((one) => [`${one.reason} ${one.what}`, one])).values()];
}

export function NotSeen({ of = [] }: { of?: Unseen[] }) {
  return [...new Set(of.map(({ reason }) => reason))].map((reason) => (
    <p className="muted" key={reason}>
      Not seen, {REASONS[reason] ?? reason}: {visible(of.flatMap((it) => (it.reason === reason ? [it.what] : [])).join(", "))}.
    </p>
  ));
}
