// The end of a healthy object's diagnosis: the cluster's failed roots and its last operations.

import { stateBadge } from "../api/health";
import type { Elsewhere as Overview } from "../api/types";
import { visible, when } from "../format";
import { ActorName, Badge } from "./labels";
import { PlacedLink } from "./placed-link";

export function Elsewhere({ of: { failed, operations, truncated } }: { of: Overview }) {
  return (
    <section aria-label="Elsewhere in the cluster">
      <p className="muted">Elsewhere in the cluster, as far as you may read</p>
      {failed.map(({ root }) => (
        <p key={Object.values(root.key).join("/")}>
          <Badge {...stateBadge(root.state)} /> <PlacedLink of={root.key} /> {visible(root.symptom ?? "")}
        </p>
      ))}
      {truncated && <p>More may have failed.</p>}
      {!truncated && failed.length === 0 && <p>Nothing has failed.</p>}
      {operations.toReversed().map(({ change, operation, moreObjects }) => (
        <p key={change.revision}>
          <ActorName actor={change.actor} /> at {when(change)}: {change.key && <PlacedLink of={change.key} />} {change.change}
          {moreObjects && ", among others"}
          {operation && ` (${visible(operation.text)})`}
        </p>
      ))}
    </section>
  );
}
