// The manager of Argo CD or Flux that made a change, and the commit or the person behind it.

import type { ManagedBy } from "../api/types";
import { visible } from "../format";
import { ChangeLink, Link } from "./link";

/** For a table's cell, after the author. */
export function ManagerName({ managed }: { managed?: ManagedBy | null }) {
  if (!managed) return null;
  return <small title={visible(managed.text)}> for {visible(`${managed.kind} ${managed.manager.name}`)}</small>;
}

/** `revision` is that of the change, when the manager existed. */
export function ManagerDetails({ managed, revision }: { managed: ManagedBy; revision: number }) {
  const { text, manager, reason, cause } = managed;
  // The text has its commands between backticks.
  const parts = visible(text).split("`");
  return (
    <>
      {parts.map((part, index) => (index % 2 ? <code key={part}>{part}</code> : part))}
      {reason !== "unknown" && (
        <div className="chips">
          <Link to="object" query={{ ...manager, at: revision }}>
            Open the {visible(managed.kind)}
          </Link>
          {cause && (
            <ChangeLink revision={cause.revision} of={cause.key}>
              Open revision {cause.revision}
            </ChangeLink>
          )}
        </div>
      )}
    </>
  );
}
