// The inputs that name a kind, an object or a user. They take the spellings of kubectl, and those that the console prints.

import { json, type Query, withQuery } from "../api/client";
import { resourceOf, useKinds } from "../api/kinds";
import type { FoundObjects } from "../api/types";
import { useParams } from "../state/location";
import { TextField } from "./fields";

/** The server resolves the word wherever it is used. */
export function KindField() {
  const suggestions = useKinds().data?.map(resourceOf) ?? [];
  return <TextField label="Kind" name="resource" placeholder="all" suggestions={suggestions} />;
}

/** A text such as `deploy/web` also sets the kind. The server has the one parser of those. */
export function NameField() {
  const { ns, resource } = useParams();
  const read = async (text: string): Promise<Query> => {
    if (!text) return { name: "", namespace: "" };
    if (!/[/ ]/.test(text)) return { name: text };

    const { readAs } = await json<FoundObjects>(withQuery("/reckon/v1/objects", { text, namespace: ns }));
    if (!readAs) return { name: text };
    const place = readAs.namespace ? { ns: readAs.namespace, namespace: "" } : {};
    return { resource: readAs.resource || resource, name: readAs.name, ...place };
  };
  return <TextField label="Name" name="name" read={read} />;
}

/** A link to one object brings its namespace along, which then counts instead of the one at the top of the page. */
export function OwnNamespaceField() {
  return useParams().namespace ? <TextField label="In namespace" name="namespace" /> : null;
}

/** Of `admin as ann`, or a mirror's `ann (exact)`, it keeps `ann`. */
export function UserField() {
  const read = (text: string) => ({ user: text.replace(/^.* as | \((exact|inferred)\)$/g, "") });
  return <TextField label="User" name="user" read={read} />;
}
