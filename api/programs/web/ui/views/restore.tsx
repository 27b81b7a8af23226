// Restores an object or a namespace to the slider's moment or, without one, to just before the change that `before` names.

import { useQuery } from "@tanstack/react-query";
import { codeOf, json, withQuery } from "../api/client";
import { type Kind, keyText, resourceOf } from "../api/kinds";
import { caching } from "../api/queries";
import type { RestoreRequest } from "../api/types";
import { TextField } from "../components/fields";
import { KindField, NameField, OwnNamespaceField } from "../components/object-fields";
import { RestorePlan } from "../components/restore-plan";
import { Loaded, Notice } from "../components/states";
import { momentText } from "../format";
import { useParams } from "../state/location";

type Scope = { [Field in keyof Pick<RestoreRequest, "namespace" | "resource" | "name">]: string };

const scopeText = ({ namespace, resource, name }: Scope) =>
  resource && name
    ? keyText({ resource, name, namespace: "" }) + (namespace ? ` in ${namespace}` : "")
    : `the namespace ${namespace}`;

export function Restore() {
  const { at, before, ns, namespace = ns, resource, name } = useParams();
  const scope = { namespace, resource, name };
  // Without a namespace or a name, the route would restore the whole cluster.
  const isComplete = resource || name ? resource && name : namespace;
  return (
    <>
      <div className="toolbar">
        <h1>Restore</h1>
        <KindField />
        <NameField />
        <OwnNamespaceField />
        <TextField label="To (the slider)" name="at" placeholder="revision, time or 10m" isMoment clears={["end"]} />
      </div>
      {!isComplete ? (
        <Notice title="Choose what to restore">
          <p>Enter a namespace at the top of the page. For one object, also enter its kind and name.</p>
        </Notice>
      ) : !at && !(Number(before) > 0) ? (
        <Notice title="Choose a moment">
          <p>Move the slider to the moment that {scopeText(scope)} should return to. Nothing changes until you confirm.</p>
        </Notice>
      ) : (
        <Plan key={JSON.stringify([scope, at, before])} scope={scope} at={at} before={Number(before)} />
      )}
    </>
  );
}

/** The route takes a kind only as history names it. */
async function resolved(scope: Scope, at: string): Promise<Scope> {
  if (!scope.resource) return scope;

  const kind = await json<Kind>(withQuery("/reckon/v1/resource", { resource: scope.resource, namespace: scope.namespace, at }));
  if (kind.namespaced && !scope.namespace) {
    throw new Error(`${kind.plural} are in namespaces: enter that of ${scope.name} at the top of the page.`);
  }
  return { resource: resourceOf(kind), namespace: kind.namespaced ? scope.namespace : undefined, name: scope.name };
}

/** A namespace that has been deleted is restored with its contents. */
async function withContents(scope: Scope): Promise<Scope> {
  if (scope.resource !== "namespaces" || !scope.name) return scope;
  try {
    const { status } = await json<{ status: { phase: string } }>(`/api/v1/namespaces/${encodeURIComponent(scope.name)}`);
    if (status.phase !== "Terminating") return scope;
  } catch (error) {
    if (codeOf(error) !== 404) throw error;
  }
  return { namespace: scope.name };
}

function Plan({ scope, at, before }: { scope: Scope; at?: string; before: number }) {
  const query = useQuery({
    queryKey: ["scope", scope, at, before],
    queryFn: async () => withContents(await resolved(scope, at ?? String(before - 1))),
    ...caching(false),
    gcTime: 0,
  });
  const [moment, text] = at ? [{ at }, momentText(at)] : [{ before }, `just before revision ${before}`];
  return (
    <Loaded query={query} what="the dry run">
      {(scope) => <RestorePlan request={{ ...scope, ...moment }} subject={`${scopeText(scope)} to ${text}`} />}
    </Loaded>
  );
}
