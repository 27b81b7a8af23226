// What a restore or an undo changes, and what it leaves as it is.

import { keyText } from "../api/kinds";
import type { Report } from "../api/restore";
import type { RestoreNote } from "../api/types";
import { count, visible } from "../format";
import { FieldChanges } from "./diff";
import { Badge, ChangeBadge } from "./labels";
import { ObjectLink } from "./link";

/** For each list. */
const ITEMS_MAX = 200;

const NOTES = [
  { field: "conflicts", title: "Conflicts", tone: "bad" },
  { field: "left", title: "Not restored", tone: "bad" },
  { field: "stalePods", title: "Pods that still carry the change", tone: "warn" },
  { field: "differences", title: "Remaining differences", tone: "warn" },
  { field: "warnings", title: "Warnings", tone: "warn" },
  { field: "liveState", title: "Live state that is left alone", tone: "plain" },
] as const;

export function effect({ items }: Report): string {
  const verbs = Object.entries({ created: "create", updated: "revert", recreated: "replace", deleted: "delete" });
  const parts = verbs.flatMap(([change, verb]) => {
    const objects = items.filter((item) => item.change === change).length;
    return objects > 0 ? [`${verb} ${count(objects, "object")}`] : [];
  });
  return new Intl.ListFormat("en").format(parts) || "change nothing";
}

export function Discards({ items }: Pick<Report, "items">) {
  const users = new Set(items.flatMap((item) => item.discards ?? []));
  return users.size > 0 && <p>Discards later changes by {visible(new Intl.ListFormat("en").format(users))}.</p>;
}

export function Notes({ notes = [], max }: { notes?: RestoreNote[]; max: number }) {
  return (
    <>
      {notes.slice(0, max).map(({ key, why }) => (
        <p key={`${key}/${why}`}>{visible(`${key}: ${why}`)}</p>
      ))}
      {notes.length > max && <p>And {(notes.length - max).toLocaleString("en")} more.</p>}
    </>
  );
}

export function RestoreReport({ report }: { report: Report }) {
  const lists = NOTES.map((list) => ({ ...list, notes: report[list.field] ?? [] })).filter(({ notes }) => notes.length > 0);
  // Deletions come first, so that the limit never hides one behind lesser changes.
  const items = report.items.toSorted((a, b) => Number(b.change === "deleted") - Number(a.change === "deleted"));
  return (
    <>
      {report.onlyReadable && <p className="muted">Only the kinds that you may list were compared.</p>}
      {report.untried && <p className="muted">The result was not tried in a sandbox, because {report.untried}.</p>}
      {lists.map(({ title, tone, notes }) => (
        <section className="card" key={title} aria-label={title}>
          <h2>
            {title} <Badge text={String(notes.length)} tone={tone} />
          </h2>
          <Notes notes={notes} max={ITEMS_MAX} />
        </section>
      ))}
      {items.slice(0, ITEMS_MAX).map((item) => (
        <section className="card" key={JSON.stringify([item.key, item.change])} aria-label={keyText(item.key)}>
          <h2>
            <ObjectLink of={item.key} /> <ChangeBadge change={item.change} />
          </h2>
          <Discards items={[item]} />
          <FieldChanges diff={item.diff} />
        </section>
      ))}
      {Math.max(items.length, ...lists.map(({ notes }) => notes.length)) > ITEMS_MAX && (
        <p className="muted">Only the first {ITEMS_MAX} of each list are shown. The command line's --dry-run lists all.</p>
      )}
    </>
  );
}
