// A search of history with the filters of `reckon history`. It ends at the slider's moment.

import { useInfiniteQuery } from "@tanstack/react-query";
import { useMemo } from "react";
import type { Query } from "../api/client";
import { caching, searchChanges } from "../api/queries";
import { ChangePanel } from "../components/change-panel";
import { ChangeTable } from "../components/change-table";
import { CheckField, KindField, SelectField, TextField } from "../components/fields";
import { Loaded } from "../components/states";
import { NotSeen, Searched, unseenOf } from "../components/unseen";
import { count, momentText } from "../format";
import { useParams } from "../state/location";

const PAGE = 100;
const VERBS = ["create", "update", "patch", "delete", "read", "exec", "attach", "portforward", "issue", "denied"].map(
  (verb): [string, string] => [verb, verb],
);

export function History() {
  const { ns, resource, name, user, verb, labels, field, commit, since } = useParams();
  return (
    <>
      <div className="toolbar">
        <h1>History</h1>
        <KindField />
        <TextField label="Name" name="name" />
        <TextField label="User" name="user" />
        <SelectField label="Verb" name="verb" options={[["", "all"], ...VERBS]} />
        <TextField label="Labels" name="labels" placeholder="app=web" />
        <TextField label="Field" name="field" placeholder="spec.replicas" />
        <TextField label="Commit" name="commit" placeholder="hash or chart version" />
        <TextField label="Since" name="since" placeholder="revision, time or 10m" isMoment />
        <CheckField label="Routine changes" name="unfold" />
      </div>
      <Search filter={{ namespace: ns, resource, name, user, verb, labelSelector: labels, field, commit, since }} />
    </>
  );
}

export function Search({ filter }: { filter: Query }) {
  const { at = "", unfold } = useParams();
  const search = { ...filter, until: at, unfold: !!unfold, summarize: !unfold, happened: true };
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
            <Searched coverage={coverage} isUnfinished={query.hasNextPage} />
            <NotSeen of={unseen} />
            <p className="more">
              {count(changes.length, "change")} until {momentText(at)}
              {!!folded && `; folded: ${count(folded, "routine change")} by controllers`}
              {query.hasNextPage && (
                <button type="button" disabled={query.isFetchingNextPage} onClick={() => query.fetchNextPage()}>
                  Search further back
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
