// The URL holds all that decides what the page shows, so that a link shows a colleague the same thing.

import { useMemo, useSyncExternalStore } from "react";
import { type Query, withQuery } from "../api/client";

export type Params = Record<string, string | undefined>;

const ROOT = "/console/";
/** Kept from one view to the next: the moment, the namespace, and the slider's range. */
const SHARED = ["at", "ns", "span", "end"];
const listeners = new Set<() => void>();

function subscribe(listener: () => void) {
  listeners.add(listener);
  window.addEventListener("popstate", listener);
  return () => {
    listeners.delete(listener);
    window.removeEventListener("popstate", listener);
  };
}

const parse = (search: string): Params => Object.fromEntries(new URLSearchParams(search));

export function useParams(): Params {
  const search = useSyncExternalStore(subscribe, () => location.search);
  return useMemo(() => parse(search), [search]);
}

export function useView(): string {
  return useSyncExternalStore(subscribe, () => location.pathname.slice(ROOT.length)) || "overview";
}

export function href(view: string, query: Query, current: Params): string {
  const shared = Object.fromEntries(SHARED.map((name) => [name, current[name]]));
  return withQuery(ROOT + view, { ...shared, ...query });
}

export function go(url: string, replace = false) {
  if (replace) history.replaceState(null, "", url);
  else history.pushState(null, "", url);
  for (const listener of listeners) listener();
}

/** Changes some parameters of this view. `replace` adds no entry to the browser's history. */
export function setParams(query: Query, replace = false) {
  go(withQuery(location.pathname, { ...parse(location.search), ...query }), replace);
}
