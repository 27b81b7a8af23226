// How an object, a kind, a namespace or the cluster differs between any moment and the slider's.

import { useInfiniteQuery, useQuery } from "@tanstack/react-query";
import { useEffect, useState } from "react";
import { json, type Query, withQuery } from "../api/client";
import { keyId } from "../api/kinds";
import { caching } from "../api/queries";
import type { Difference, DiffPage } from "../api/types";
import { SideBySide } from "../components/diff";
import { CheckField, TextField } from "../components/fields";
import { ChangeBadge } from "../components/labels";
import { Link, ObjectLink } from "../components/link";
import { KindField, NameField, OwnNamespaceField } from "../components/object-fields";
import { Loaded, Notice } from "../components/states";
import { NotSeen } from "../components/unseen";
import { count, momentText, valueText, visible } from "../format";
import { setParams, useParams } from "../state/location";
import { PRESENT } from "../state/range";

const [FIRST_PAGE, LATER_PAGE, COUNTED_PAGE] = [20, 100, 1000];

const diffPage = (query: Query, signal: AbortSignal) => json<DiffPage>(withQuery("/reckon/v1/diff", query), { signal });

async function countDifferences(scope: Query, signal: AbortSignal): Promise<number> {
  let total = 0;
  let token: string | null = "";
  while (token !== null) {
    const page: DiffPage = await diffPage({ ...scope, form: "none", limit: COUNTED_PAGE, continue: token }, signal);
    total += page.items.length;
    token = page.continue;
  }
  return total;
}

/** A server of release 0.6 sends the object, and no YAML. */
const textOf = (yaml: string | null | undefined, object: unknown) => yaml ?? (object ? `${valueText(object)}\n` : "");

export function Diff() {
  const { at = "", from } = useParams();
  return (
    <>
      <div className="toolbar">
        <h1>Diff</h1>
        <TextField label="From" name="from" placeholder="revision, time or 10m" isMoment />
        <TextField label="To (the slider)" name="at" placeholder="now" isMoment clears={["end"]} />
        <KindField />
        <NameField />
        <OwnNamespaceField />
        <CheckField label="Status and observed kinds" name="observed" />
      </div>
      {from ? (
        <Differences from={from} />
      ) : (
        <Notice title="Choose two moments">
          <p>Enter the first under From. The second is the slider's.</p>
          {at && (
            <button type="button" className="primary" onClick={() => setParams({ from: at, ...PRESENT })}>
              Compare {momentText(at)} with now
            </button>
          )}
        </Notice>
      )}
    </>
  );
}

function Differences({ from }: { from: string }) {
  const { at = "", ns, namespace = ns, resource, name, observed } = useParams();
  const scope = { from, to: at, namespace, resource, name, allNamespaces: !!name && !namespace, observed: !!observed };
  const query = useInfiniteQuery({
    queryKey: ["diff", scope],
    queryFn: ({ signal, pageParam }) =>
      diffPage({ ...scope, form: "yaml", limit: pageParam ? LATER_PAGE : FIRST_PAGE, continue: pageParam }, signal),
    initialPageParam: "",
    getNextPageParam: (page) => page.continue,
    ...caching(!at),
  });
  const { data, hasNextPage, isFetching, isError, fetchNextPage } = query;
  const total = useQuery({
    queryKey: ["diff total", scope],
    queryFn: ({ signal }) => countDifferences(scope, signal),
    enabled: hasNextPage,
    ...caching(!at),
    placeholderData: undefined,
  });

  // A page ends after comparing many objects, even if none differed.
  const isSearching = hasNextPage && !isError && data?.pages.at(-1)?.items.length === 0;
  useEffect(() => {
    if (isSearching && !isFetching) void fetchNextPage();
  }, [isSearching, isFetching, fetchNextPage]);
  return (
    <Loaded query={query} what="the differences">
      {({ pages }) => {
        const items = pages.flatMap((page) => page.items);
        const [earlier = 0, later = 0] = [pages[0]?.from, pages[0]?.to];
        const unseen = pages[0]?.unseen;
        if (items.length === 0) {
          return (
            <Notice
              title={
                isSearching
                  ? "Comparing…"
                  : `Nothing${name ? ` named ${visible(name)}` : ""}${namespace ? ` in ${visible(namespace)}` : ""} differs between revisions ${earlier} and ${later}${unseen ? ", in the part that was seen" : ""}`
              }
            >
              <NotSeen of={unseen} />
            </Notice>
          );
        }

        const all = hasNextPage ? total.data : items.length;
        const shown = all === items.length ? "" : ` The first ${items.length} are shown.`;
        return (
          <div className="stack">
            <p className="muted" role="status">
              Between revisions {earlier} and {later}
              {namespace && `, in ${visible(namespace)}`}:{" "}
              {all === undefined ? `at least ${count(items.length, "object")}` : count(all, "object")}.{shown}
            </p>
            {items.map((item) => (
              <Item key={keyId(item.key)} item={item} from={earlier} to={later} isAlone={items.length === 1} />
            ))}
            <NotSeen of={unseen} />
            {hasNextPage && (
              <button type="button" disabled={query.isFetchingNextPage} onClick={() => fetchNextPage()}>
                Show more
              </button>
            )}
          </div>
        );
      }}
    </Loaded>
  );
}

function Item({ item, from, to, isAlone }: { item: Difference; from: number; to: number; isAlone: boolean }) {
  const [chosen, setOpen] = useState<boolean>();
  const isOpen = chosen ?? (isAlone || item.change === "updated");
  const { key } = item;
  return (
    <section className="card difference">
      <h2 className="row">
        <button
          type="button"
          className="link"
          aria-expanded={isOpen}
          aria-label="Show the lines"
          onClick={() => setOpen(!isOpen)}
        >
          {isOpen ? "▾" : "▸"}
        </button>
        <ObjectLink of={key} query={item.change === "deleted" ? { at: from, end: "" } : {}} />
        <small>{key.namespace}</small>
        <ChangeBadge change={item.change} />
        <Link to="object" query={{ ...key, tab: "history", at: Math.max(from, to) }} className="aside">
          Who changed it?
        </Link>
      </h2>
      {isOpen && (
        <SideBySide
          before={textOf(item.beforeYaml, item.before)}
          after={textOf(item.afterYaml, item.after)}
          titles={[`Revision ${from}`, `Revision ${to}`]}
        />
      )}
    </section>
  );
}
