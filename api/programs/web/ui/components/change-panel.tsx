// The change that the parameter `change` names: who made it, what it changed, and where to go from it.

import { useQuery } from "@tanstack/react-query";
import type { ReactNode } from "react";
import { caching, searchChanges } from "../api/queries";
import type { Change } from "../api/types";
import { visible, when } from "../format";
import { setParams, useParams } from "../state/location";
import { FieldChanges } from "./diff";
import { ActorName, ChangeBadge } from "./labels";
import { Link, ObjectLink } from "./link";
import { ManagerDetails } from "./managed";
import { Loaded, Notice } from "./states";

/** A search covers whole events, and an event has at most this many changes. */
const EVENT_CHANGES_MAX = 1000;

async function findChange(revision: number, signal: AbortSignal): Promise<Change | null> {
  const event = await searchChanges({ since: revision, until: revision, unfold: true, objects: true }, EVENT_CHANGES_MAX, signal);
  return event.items.find((change) => change.changeRevision === revision) ?? event.items[0] ?? null;
}

export function ChangePanel({ children }: { children?: ReactNode }) {
  const revision = Number(useParams().change);
  const query = useQuery({
    queryKey: ["change", revision],
    queryFn: ({ signal }) => findChange(revision, signal),
    enabled: revision > 0,
    ...caching(false),
  });
  if (!(revision > 0)) return null;
  return (
    <aside className="panel card" aria-label="Change">
      <header>
        <h2>Revision {revision}</h2>
        <button type="button" aria-label="Close" onClick={() => setParams({ change: "" })}>
          ×
        </button>
      </header>
      <Loaded query={query} what="the change">
        {(change) => (change ? <Details change={change} /> : <Notice title="This revision changed nothing that you may read" />)}
      </Loaded>
      {children}
    </aside>
  );
}

function Details({ change }: { change: Change }) {
  const { key, actor, revision, object } = change;
  const before = change.first - 1;
  const { ns } = useParams();
  const isNamespace = key?.resource === "namespaces";
  const namespace = isNamespace ? key.name : key?.namespace;
  const scope = isNamespace && change.intent === "Delete" ? { namespace } : key;
  return (
    <>
      <dl className="facts">
        <dt>Object</dt>
        <dd>
          {key ? <ObjectLink of={key} /> : change.happened} {change.change && <ChangeBadge change={change.change} />}
        </dd>
        <dt>By</dt>
        <dd>
          <ActorName actor={actor} />
          {actor.client && <span className="muted"> with {visible(actor.client.split(" ")[0] ?? "")}</span>}
        </dd>
        {change.deletedBy && (
          <>
            <dt>For</dt>
            <dd>
              <ActorName actor={change.deletedBy.actor} />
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
        {key && (
          <Link className="button" to="diff" query={{ ...key, from: before, at: revision, observed: change.intent === "Status" }}>
            Side-by-side diff
          </Link>
        )}
        <Link className="button" to="causes" query={{ revision }}>
          Causes and effects
        </Link>
        {key && actor.kind === "user" && (
          <>
            <Link className="button" to="restore" query={{ ...scope, before: revision, at: "" }}>
              Restore to before…
            </Link>
            <Link className="button" to="undo" query={{ revision, ns: ns && namespace, at: "" }}>
              Undo…
            </Link>
          </>
        )}
      </div>
    </>
  );
}
