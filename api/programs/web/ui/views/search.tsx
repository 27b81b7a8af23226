// Finds objects of any kind by a part of their names. A deleted one opens at its last moment.

import { useMemo } from "react";
import { keyText } from "../api/kinds";
import { queryClient, useGet } from "../api/queries";
import type { FoundObject, FoundObjects, Key } from "../api/types";
import { SelectField } from "../components/fields";
import { ChangeLink, ObjectLink } from "../components/link";
import { Loaded, Notice } from "../components/states";
import { type Column, DataTable, nameColumn } from "../components/table";
import { NotSeen } from "../components/unseen";
import { count, visible, when } from "../format";
import { go, href, useParams, useView } from "../state/location";

const ROUTE = "/reckon/v1/objects";
const STATES: [string, string][] = [
  ["", "all"],
  ["exists", "exists"],
  ["deleted", "deleted"],
];

const COLUMNS: Column<FoundObject>[] = [
  {
    title: "Object",
    value: ({ key }) => keyText(key),
    cell: ({ key, lastRevision }) => <ObjectLink of={key} query={{ at: lastRevision ?? "", end: "" }} />,
  },
  nameColumn("Namespace", ({ key }) => key.namespace),
  {
    title: "State",
    className: "long",
    value: ({ deleted }) => (deleted ? `deleted ${when(deleted)} UTC` : "exists"),
    cell: ({ key, deleted }) =>
      deleted ? (
        <ChangeLink revision={deleted.revision} of={key}>
          deleted {when(deleted)} UTC
        </ChangeLink>
      ) : (
        "exists"
      ),
  },
];

export function SearchField() {
  const params = useParams();
  const text = useView() === "search" ? params.text : "";
  const search = (form: FormData) => {
    const typed = String(form.get("text")).trim();
    go(href("search", { text: typed }, params));
    // The same text leads to the same URL, which alone would ask nothing.
    if (typed === text)
      void queryClient.invalidateQueries({ predicate: ({ queryKey }) => String(queryKey[0]).startsWith(ROUTE) });
  };
  return (
    <search>
      <form action={search}>
        <input key={text} name="text" type="search" aria-label="Search" placeholder="Search" defaultValue={text} required />
      </form>
    </search>
  );
}

/** Such as " among configmaps in the namespace shop". */
function scopeText(readAs: Key | null | undefined, ns?: string): string {
  const namespace = readAs?.namespace || ns;
  return visible(`${readAs?.resource ? ` among ${readAs.resource}` : ""}${namespace ? ` in the namespace ${namespace}` : ""}`);
}

export function SearchView() {
  const { text, ns, state } = useParams();
  const query = useGet<FoundObjects>(ROUTE, { text, namespace: ns }, true, { enabled: !!text, isCostly: true });
  const items = query.data?.items;
  const rows = useMemo(() => items?.filter(({ deleted }) => !state || (state === "deleted") === !!deleted) ?? [], [items, state]);
  return (
    <>
      <div className="toolbar">
        <h1>Search</h1>
        <SelectField label="State" name="state" options={STATES} />
      </div>
      {text ? (
        <Loaded query={query} what="objects">
          {({ truncated, unseen, readAs }) => (
            <>
              <DataTable label="Objects" rows={rows} columns={COLUMNS} empty={`No object was found${scopeText(readAs, ns)}`} />
              <NotSeen of={unseen} />
              <p className="more">
                {count(rows.length, "object")}
                {scopeText(readAs, ns)}, of the present and of retained history.
                {truncated && " More may match: enter more of the name, or its kind as in deploy/web."}
              </p>
            </>
          )}
        </Loaded>
      ) : (
        <Notice title="Enter a part of a name at the top of the page" />
      )}
    </>
  );
}
