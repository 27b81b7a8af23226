// A search of history with the filters of `reckon history`. It ends at the slider's moment.

import { useInfiniteQuery } from "@tanstack/react-query";
import { useMemo } from "react";
import type { Query } from "../api/client";
import { caching, searchChanges } from "../api/queries";
import { ChangePanel } from "../components/change-panel";
import { ChangeTable, HISTORY_ORDER } from "../components/change-table";
import { CheckField, SelectField, TextField } from "../components/fields";
import { KindField, NameField, UserField } from "../components/object-fields";
import { Loaded } from "../components/states";
import { NotSeen, Searched, unseenOf } from "../components/unseen";
import { count, momentText } from "../format";
import { useParams } from "../state/location";

const PAGE = 100;
const VERBS = ["create", "update", "patch", "delete", "read", "exec", "attach", "portforward", "issue", "denied"].map(
  (verb): [string, string] => [verb, verb],
);

/** A row shortens the paths of a pod template. */
const readField = (text: string) => ({ field: text.replace(/^…/, "spec.template.spec.") });

export function History() {
  const { ns, resource, name, user, verb, labels, field, commit, since } = useParams();
  return (
    <>
      <div className="toolbar">
        <h1>History</h1>
        <KindField />
        <NameField />
        <UserField />
        <SelectField label="Verb" name="verb" options={[["", "all"], ...VERBS]} />
        <TextField label="Labels" name="labels" placeholder="app=web" />
        <TextField label="Field" name="field" placeholder="spec.replicas" read={readField} />
        <TextField label="Commit" name="commit" placeholder="hash or chart version" />
        <TextField label="Since" name="since" placeholder="revision, time or 10m" isMoment />
        <CheckField label="Routine changes" name="unfold" />
      </div>
      <Search filter={{ namespace: ns, resource, name, user, verb, labelSelector: labels, field, commit, since }} />
    </>
  );
}

export function Search({ filter, isOfOneObject }: { filter: Query; isOfOneObject?: boolean }) {
  const { at = "", unfold, sort = "" } = useParams();
  const isOldestFirst = HISTORY_ORDER.includes(sort);
  const search = {
    ...filter,
    until: at,
    order: isOldestFirst ? "oldest" : "",
    unfold: !!unfold,
    summarize: !unfold,
    happened: true,
  };
  // A search for certain objects or authors lists each that it finds.
  const isSpecific = ["resource", "name", "user", "labelSelector", "field", "commit"].some((name) => filter[name]);
  const query = useInfiniteQuery({
    queryKey: ["history", search],
    queryFn: ({ signal, pageParam }) => searchChanges({ ...search, continue: pageParam }, PAGE, signal),
    initialPageParam: "",
    getNextPageParam: (page) => page.continue,
    ...caching(!at),
  });
  const changes = useMemo(() => query.data?.pages.flatMap((page) => page.items) ?? [], [query.data]);
  const coverage = query.data?.pages[0]?.coverage;
  const unseen = unseenOf(query.data?.pages ?? []);
  const folded = query.data?.pages.reduce((sum, { folded }) => sum + folded.other + folded.statusUpdates, 0);
  return (
    <div className="with-panel">
      <Loaded query={query} what="history">
        {() => (
          <>
            <ChangeTable
              changes={changes}
              joining={unfold ? "none" : isSpecific ? "steps" : "dependents"}
              isPartial={query.hasNextPage}
              isOfOneObject={isOfOneObject}
              empty={
                query.hasNextPage
                  ? "No changes match so far"
                  : unseen.length
                    ? "Nothing matches in the part that was seen"
                    : "No changes match"
              }
            />
            {filter.commit && changes.length === 0 && !query.hasNextPage && (
              <p className="more">
                Argo CD and Flux record only the head that they synced, so try a later commit. Only the syncs of managers that you
                may read are searched.
              </p>
            )}
            <Searched coverage={coverage} isUnfinished={query.hasNextPage} isOldestFirst={isOldestFirst} />
            <NotSeen of={unseen} />
            <p className="more">
              {count(changes.length, "change")} until {momentText(at)}
              {!!folded && `; folded: ${count(folded, "routine change")} by controllers`}
              {query.hasNextPage && (
                <button type="button" disabled={query.isFetchingNextPage} onClick={() => query.fetchNextPage()}>
                  {isOldestFirst ? "Search further on" : "Search further back"}
                </button>
              )}
            </p>
          </>
        )}
      </Loaded>
      <ChangePanel />
    </div>
  );
}
