// The change that the URL names: who made it, what it changed, and where to go from it.

import { useQuery } from "@tanstack/react-query";
import type { ReactNode } from "react";
import type { Query } from "../api/client";
import { keyText } from "../api/kinds";
import { caching, searchChanges } from "../api/queries";
import type { Change, Key } from "../api/types";
import { visible, when } from "../format";
import { NO_CHANGE, type SelectedChange, useSelectedChange } from "../state/change";
import { setParams } from "../state/location";
import { FieldChanges } from "./diff";
import { ActorName, ChangeBadge } from "./labels";
import { ChangeLink, Link, ObjectLink, UndoLink } from "./link";
import { ManagerDetails } from "./managed";
import { Panel } from "./panel";
import { Loaded, Notice } from "./states";

/** A search covers whole events, and an event has at most this many changes. */
const EVENT_CHANGES_MAX = 1000;

async function findChange({ revision, key }: SelectedChange, signal: AbortSignal): Promise<Change | null> {
  const search = { ...key, since: revision, until: revision, unfold: true, objects: true };
  const { items } = await searchChanges(search, EVENT_CHANGES_MAX, signal);
  return items.find((change) => change.changeRevision === revision) ?? items[0] ?? null;
}

export function ChangePanel({ children }: { children?: ReactNode }) {
  const selected = useSelectedChange();
  const query = useQuery({
    queryKey: ["change", selected],
    queryFn: ({ signal }) => (selected ? findChange(selected, signal) : null),
    enabled: !!selected,
    ...caching(false),
  });
  if (!selected) return null;

  return (
    <Panel label="Change" title={`Revision ${selected.revision}`} closes={NO_CHANGE}>
      <Loaded query={query} what="the change">
        {(change) => (change ? <Details change={change} /> : <Notice title="This revision changed nothing that you may read" />)}
      </Loaded>
      {children}
    </Panel>
  );
}

/** A deleted namespace is restored with its contents. */
const restoreScope = (key: Key, isDeletion: boolean): Query =>
  isDeletion && key.resource === "namespaces" ? { namespace: key.name } : { ...key };

function Details({ change }: { change: Change }) {
  const { key, actor, revision, object, deletedBy } = change;
  const before = change.first - 1;
  const isDeletion = change.verb === "delete";
  const byUser = deletedBy ?? (key && actor.kind === "user" ? { revision, key } : undefined);
  return (
    <>
      <dl className="facts">
        <dt>Object</dt>
        <dd>
          {key ? <ObjectLink of={key} /> : change.happened} {key?.namespace && `in ${visible(key.namespace)} `}
          {change.change && <ChangeBadge change={isDeletion ? "deleted" : change.change} />}
        </dd>
        <dt>By</dt>
        <dd>
          <ActorName actor={actor} />
          {actor.client && <span className="muted"> with {visible(actor.client.split(" ")[0] ?? "")}</span>}
        </dd>
        {deletedBy && (
          <>
            <dt>For</dt>
            <dd>
              <ActorName actor={deletedBy.actor} />, who deleted {visible(keyText(deletedBy.key))} in{" "}
              <ChangeLink revision={deletedBy.revision} of={deletedBy.key}>
                revision {deletedBy.revision}
              </ChangeLink>
            </dd>
          </>
        )}
        {change.managed && (
          <>
            <dt>Managed by</dt>
            <dd>
              <ManagerDetails managed={change.managed} revision={before} />
            </dd>
          </>
        )}
        <dt>Time</dt>
        <dd>{when(change)} UTC</dd>
        <dt>Action</dt>
        <dd>{visible(change.intentText)}</dd>
        {change.kind === "Event" && (
          <>
            <dt>Message</dt>
            <dd>{visible(`${object?.reason}: ${object?.message}`)}</dd>
          </>
        )}
      </dl>
      <FieldChanges diff={change.diff ?? []} />
      <div className="actions">
        <button type="button" onClick={() => setParams({ at: before })}>
          Go to just before
        </button>
        <button type="button" onClick={() => setParams({ at: revision })}>
          Go to just after
        </button>
        {key && isDeletion && (
          <Link className="button" to="object" query={{ ...key, at: before, end: "" }}>
            Last state
          </Link>
        )}
        {key && (
          <Link className="button" to="diff" query={{ ...key, from: before, at: revision, observed: change.intent === "Status" }}>
            Side-by-side diff
          </Link>
        )}
        <Link className="button" to="causes" query={{ revision }}>
          Causes and effects
        </Link>
        {byUser && (
          <>
            <Link
              className="button"
              to="restore"
              query={{ ...restoreScope(byUser.key, isDeletion), before: byUser.revision, at: "" }}
            >
              Restore to before…
            </Link>
            <UndoLink revision={byUser.revision} of={byUser.key}>
              Undo…
            </UndoLink>
          </>
        )}
      </div>
    </>
  );
}
