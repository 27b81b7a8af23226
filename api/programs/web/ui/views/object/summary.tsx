// An object's metadata, owners and conditions; a pod's containers; a workload's owner tree; a node's pods.

import { Fragment } from "react";
import { type Kind, resourceOf, useKinds } from "../../api/kinds";
import type { KubeObject, Owner } from "../../api/kubernetes";
import { ObjectLink } from "../../components/link";
import { OWNED, OwnerTree } from "../../components/owner-tree";
import { clock, visible } from "../../format";
import { useParams } from "../../state/location";
import { Containers } from "./containers";
import { NodePods } from "./node-pods";

export function Summary({ kind, object }: { kind: Kind; object: KubeObject }) {
  const { labels = {}, annotations = {}, ownerReferences = [], creationTimestamp, namespace = "" } = object.metadata;
  const resource = resourceOf(kind);
  const node = resource === "pods" && object.spec?.nodeName;
  // A custom resource's status may have any shape.
  const conditions = Array.isArray(object.status?.conditions) ? object.status.conditions : [];
  return (
    <div className="stack">
      <div className="cards halves">
        <section className="card">
          <h2>Metadata</h2>
          <dl className="facts">
            <dt>Created</dt>
            <dd>{creationTimestamp && `${clock(creationTimestamp).slice(0, -4)} UTC`}</dd>
            {ownerReferences.map((owner) => (
              <Fragment key={owner.uid}>
                <dt>Owner</dt>
                <dd>
                  <OwnerLink owner={owner} namespace={namespace} />
                </dd>
              </Fragment>
            ))}
            {node && (
              <>
                <dt>Node</dt>
                <dd>
                  <ObjectLink of={{ resource: "nodes", namespace: "", name: node }}>{node}</ObjectLink>
                </dd>
                <dt>IP</dt>
                <dd>{object.status?.podIP}</dd>
              </>
            )}
            <Pairs title="Labels" pairs={labels} />
            <Pairs title="Annotations" pairs={annotations} />
          </dl>
        </section>
        {conditions.length > 0 && (
          <section className="card">
            <h2>Conditions</h2>
            <dl className="facts">
              {conditions.map(({ type, status, reason, message }) => (
                <Fragment key={type}>
                  <dt>{String(type)}</dt>
                  <dd>
                    <strong>{String(status)}</strong> <span className="muted">{visible(String(message ?? reason ?? ""))}</span>
                  </dd>
                </Fragment>
              ))}
            </dl>
          </section>
        )}
      </div>
      {["apps", "batch"].includes(kind.group) && OWNED[kind.kind] && (
        <section className="card">
          <h2>Owner tree</h2>
          <OwnerTree kind={kind} object={object} />
        </section>
      )}
      {resource === "pods" && <Containers pod={object} />}
      {resource === "nodes" && <NodePods node={object} />}
    </div>
  );
}

function Pairs({ title, pairs }: { title: string; pairs: Record<string, string> }) {
  const entries = Object.entries(pairs).filter(([name]) => !name.endsWith("/last-applied-configuration"));
  return (
    <>
      <dt>{title}</dt>
      <dd className="chips">
        {entries.length === 0 && <span className="muted">none</span>}
        {entries.map(([name, value]) => (
          <code key={name}>{visible(`${name}=${value}`)}</code>
        ))}
      </dd>
    </>
  );
}

function OwnerLink({ owner, namespace }: { owner: Owner; namespace: string }) {
  const group = owner.apiVersion.includes("/") ? owner.apiVersion.split("/")[0] : "";
  const kind = useKinds(useParams().at).data?.find((kind) => kind.kind === owner.kind && kind.group === group);
  const text = `${owner.kind} ${owner.name}`;
  if (!kind) return text;
  return (
    <ObjectLink of={{ resource: resourceOf(kind), namespace: kind.namespaced ? namespace : "", name: owner.name }}>
      {text}
    </ObjectLink>
  );
}
