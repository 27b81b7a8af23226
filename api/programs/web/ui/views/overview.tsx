// The overview: what is wrong, the servers and the backup now, and the nodes, workloads and latest acts at the slider's moment.

import { useQuery } from "@tanstack/react-query";
import { isUnwell, nodeHealth } from "../api/health";
import { keyOf, NODES, pathOf } from "../api/kinds";
import { caching, searchChanges, useGet, useListAt } from "../api/queries";
import type { MirrorStatus, Status } from "../api/types";
import { useWorkloads } from "../api/workloads";
import { ChangePanel } from "../components/change-panel";
import { ChangeTable } from "../components/change-table";
import { WhatIsWrong } from "../components/faults";
import { useMirrorGaps } from "../components/gaps";
import { Badge } from "../components/labels";
import { Link, ObjectLink } from "../components/link";
import { Loaded } from "../components/states";
import { clock, duration, iso, SECOND, visible } from "../format";
import { useParams } from "../state/location";
import { useRange } from "../state/range";
import { ServerCards } from "./overview-servers";

const UNWELL_MAX = 5;
const ACTS = 10;

export function Overview() {
  const status = useGet<Status>("/reckon/v1/status", {}, true);
  const isMirror = !!useMirrorGaps();
  return (
    <div className="with-panel">
      <div className="stack">
        <h1>Overview</h1>
        {status.data?.warnings.map((warning) => (
          <p className="banner" key={warning}>
            {warning}
          </p>
        ))}
        <WhatIsWrong />
        <div className="cards">
          <WorkloadsCard />
          <NodesCard />
          {status.data?.mirror && <SourceCard {...status.data.mirror} />}
          {!isMirror && <ServerCards status={status.data} />}
          {(!isMirror || status.data?.archive) && (
            <section className="card" aria-label="Backup">
              <h2>
                Backup <small>now</small>
              </h2>
              <Loaded query={status} what="the status">
                {(data) => <Backup {...data} />}
              </Loaded>
            </section>
          )}
        </div>
        <LatestActs />
      </div>
      <ChangePanel />
    </div>
  );
}

function InNamespace() {
  const { ns } = useParams();
  return ns && <small>in {visible(ns)}</small>;
}

function WorkloadsCard() {
  return (
    <section className="card" aria-label="Workloads">
      <h2>
        <Link to="workloads">Workloads</Link> <InNamespace />
      </h2>
      <Loaded query={useWorkloads()} what="workloads">
        {({ items }) => {
          const unwell = items.filter(({ health }) => isUnwell(health));
          return (
            <>
              <p className="figure">
                {items.length - unwell.length} <small>of {items.length} healthy</small>
              </p>
              {unwell.slice(0, UNWELL_MAX).map(({ kind, object, health }) => (
                <p className="row" key={object.metadata.uid}>
                  <ObjectLink of={keyOf(kind, object)}>{`${object.metadata.namespace}/${object.metadata.name}`}</ObjectLink>
                  <Badge {...health} />
                </p>
              ))}
            </>
          );
        }}
      </Loaded>
    </section>
  );
}

function NodesCard() {
  return (
    <section className="card" aria-label="Nodes">
      <h2>
        <Link to="nodes">Nodes</Link>
      </h2>
      <Loaded query={useListAt(pathOf(NODES))} what="nodes">
        {({ items }) => {
          const unwell = items.filter((node) => isUnwell(nodeHealth(node)));
          return (
            <>
              <p className="figure">
                {items.length - unwell.length} <small>of {items.length} ready for pods</small>
              </p>
              {unwell.slice(0, UNWELL_MAX).map((node) => (
                <p className="row" key={node.metadata.uid}>
                  <ObjectLink of={keyOf(NODES, node)}>{node.metadata.name}</ObjectLink>
                  <Badge {...nodeHealth(node)} />
                </p>
              ))}
            </>
          );
        }}
      </Loaded>
    </section>
  );
}

function SourceCard({ source, gaps, namespaces = [], audit, admission }: MirrorStatus) {
  return (
    <section className="card" aria-label="Source">
      <h2>
        Source <small>now</small>
      </h2>
      <p className="figure">{gaps.every(({ to }) => to) ? "Recording" : "Behind"}</p>
      <p>
        {source}
        {namespaces.length > 0 && `: ${namespaces.join(", ")}`}
      </p>
      <p className="muted">Authors matched: {(audit?.matched ?? 0) + (admission?.matched ?? 0)}</p>
    </section>
  );
}

function Backup({ archive, recovery, warnings }: Status) {
  // This server's own lost key files are at the top of the page.
  const others = recovery?.warnings.filter(({ server, message }) => !warnings.includes(`${server}: ${message}`)) ?? [];
  const serversWith = (message: string) => others.flatMap((it) => (it.message === message ? [it.server] : [])).join(", ");
  return (
    <>
      <p className="figure">{recovery?.recoverable ? "Recoverable" : "Not recoverable"}</p>
      <p>{recovery?.upTo ? `up to ${clock(recovery.upTo)} UTC` : recovery?.reason}</p>
      {archive && (
        <p className="muted">
          {archive.revision !== null && `Up to revision ${archive.revision} in `}
          {archive.url}
          {archive.lagS > 0 && `, ${duration(archive.lagS * SECOND)} behind`}
        </p>
      )}
      {[...new Set(others.map(({ message }) => message))].map((message) => (
        <p className="banner" key={message}>
          {serversWith(message)}: {message}
        </p>
      ))}
    </>
  );
}

/** Searches only the slider's range, because a cluster that nobody touches would be searched to its beginning. */
function LatestActs() {
  const { at = "", ns } = useParams();
  const { start, end, moment, oldest = 0, isKnown } = useRange();
  const span = end - start;
  const from = Math.floor((moment ?? end) / span - 1) * span;
  const search = { namespace: ns, since: from > oldest ? iso(from) : "", until: at, byUsers: true, summarize: true };
  const query = useQuery({
    queryKey: ["acts", search],
    queryFn: ({ signal }) => searchChanges(search, ACTS, signal),
    enabled: isKnown,
    ...caching(!at),
  });
  return (
    <section className="stack">
      <h2>
        <Link to="history">Latest changes by people</Link> <InNamespace />
      </h2>
      <Loaded query={query} what="history">
        {({ items }) => (
          <ChangeTable
            changes={items}
            joining="dependents"
            empty={`Nobody changed anything that you may read in the ${duration(span)} before this moment`}
          />
        )}
      </Loaded>
    </section>
  );
}
