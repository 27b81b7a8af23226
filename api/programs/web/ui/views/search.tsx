// Finds objects of any kind by a part of their names. A deleted one opens at its last moment.

import { keyText } from "../api/kinds";
import { useGet } from "../api/queries";
import type { FoundObject, FoundObjects } from "../api/types";
import { Link } from "../components/link";
import { Loaded, Notice } from "../components/states";
import { type Column, DataTable } from "../components/table";
import { NotSeen } from "../components/unseen";
import { count, visible, when } from "../format";
import { go, href, useParams, useView } from "../state/location";

const COLUMNS: Column<FoundObject>[] = [
  {
    title: "Object",
    className: "long",
    value: ({ key }) => keyText(key),
    cell: ({ key, lastRevision }) => (
      <Link to="object" query={{ ...key, at: lastRevision ?? "", end: "" }}>
        {visible(keyText(key))}
      </Link>
    ),
  },
  { title: "Namespace", value: ({ key }) => key.namespace },
  {
    title: "State",
    className: "long",
    value: ({ deleted }) => (deleted ? `deleted ${when(deleted)} UTC` : "exists"),
    cell: ({ key, deleted }) =>
      deleted ? (
        <Link
          to="history"
          query={{ resource: key.resource, name: key.name, ns: key.namespace, at: "", change: deleted.revision }}
        >
          deleted {when(deleted)} UTC
        </Link>
      ) : (
        "exists"
      ),
  },
];

export function SearchField() {
  const params = useParams();
  const text = useView() === "search" ? params.text : "";
  return (
    <search>
      <form action={(form) => go(href("search", { text: String(form.get("text")).trim() }, params))}>
        <input key={text} name="text" type="search" aria-label="Search" placeholder="Search" defaultValue={text} required />
      </form>
    </search>
  );
}

export function SearchView() {
  const { text, ns } = useParams();
  const query = useGet<FoundObjects>("/reckon/v1/objects", { text, namespace: ns }, false, { enabled: !!text, isFresh: true });
  return (
    <>
      <div className="toolbar">
        <h1>Search</h1>
      </div>
      {text ? (
        <Loaded query={query} what="objects">
          {({ items, truncated, unseen }) => (
            <>
              <DataTable label="Objects" rows={items} columns={COLUMNS} empty={`No object was found${ns ? ` in ${ns}` : ""}`} />
              <NotSeen of={unseen} />
              <p className="more">
                {count(items.length, "object")}, of the present and of retained history.
                {truncated && " More may match: enter more of the name, or search History by kind and name."}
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
