// The frame around every view: navigation, the namespace, the user, the slider, and the state of the connection.

import { useQuery } from "@tanstack/react-query";
import { type ComponentType, useEffect, useState } from "react";
import { ApiError, codeOf, json, TABLE } from "./api/client";
import { dismissGaps, useGaps } from "./api/gaps";
import type { Table } from "./api/kubernetes";
import { queryClient, useGet } from "./api/queries";
import { session, signOut, useToken } from "./api/session";
import { TextField } from "./components/fields";
import { Link } from "./components/link";
import { LongName } from "./components/long-name";
import { Slider } from "./components/slider";
import { ErrorBoundary, Failure, Notice } from "./components/states";
import { visible } from "./format";
import { useLive, usePolling } from "./state/live";
import { setParams, useParams, useView } from "./state/location";
import { applyTheme, nextTheme, savedTheme } from "./state/theme";
import { Causes } from "./views/causes";
import { Diff } from "./views/diff";
import { History } from "./views/history";
import { Nodes } from "./views/nodes";
import { ObjectView } from "./views/object/view";
import { Overview } from "./views/overview";
import { Resources } from "./views/resources";
import { Restore } from "./views/restore";
import { SearchField, SearchView } from "./views/search";
import { SignIn } from "./views/sign-in";
import { Timeline } from "./views/timeline/view";
import { Undo } from "./views/undo";
import { Workloads } from "./views/workloads";

const MENU: [string, ComponentType][] = [
  ["Overview", Overview],
  ["Timeline", Timeline],
  ["Workloads", Workloads],
  ["Nodes", Nodes],
  ["Resources", Resources],
  ["History", History],
  ["Diff", Diff],
  ["Restore", Restore],
];
const VIEWS: [string, ComponentType][] = [
  ...MENU,
  ["Object", ObjectView],
  ["Causes", Causes],
  ["Undo", Undo],
  ["Search", SearchView],
];

async function whoAmI(): Promise<string> {
  const body = { apiVersion: "authentication.k8s.io/v1", kind: "SelfSubjectReview" };
  type Review = { status: { userInfo: { username: string } } };
  const { username } = (await json<Review>("/apis/authentication.k8s.io/v1/selfsubjectreviews", { body })).status.userInfo;
  if (username === "system:anonymous") throw new ApiError(401, "Unauthorized");
  // Such a user's rights are usually in that namespace.
  const own = session.settings.namespace ?? /^system:serviceaccount:([^:]+):/.exec(username)?.[1];
  if (own && !location.search) setParams({ ns: own }, true);
  return username;
}

const isRefusal = (error: unknown) => codeOf(error) === 401 || codeOf(error) === 403;

export function App() {
  const token = useToken();
  // Without a token it is asked too: a client certificate or a proxy in front of the server may name the user.
  const user = useQuery({
    queryKey: ["user", token],
    queryFn: () => {
      queryClient.removeQueries({ predicate: ({ queryKey }) => queryKey[0] !== "user" });
      return whoAmI();
    },
    gcTime: 0,
    refetchInterval: ({ state }) => (state.error && !isRefusal(state.error) ? 2000 : false),
  });
  if (user.data) return <Console user={user.data} canSignOut={!!token && !session.settings.proxy} />;
  if (isRefusal(user.error)) return <SignIn />;
  return user.error ? <Failure error={user.error} /> : <Notice title="Connecting…" />;
}

function Console({ user, canSignOut }: { user: string; canSignOut: boolean }) {
  usePolling();
  const [view, params] = [useView(), useParams()];
  const [title, View] = VIEWS.find(([title]) => title.toLowerCase() === view) ?? ["Not found", undefined];
  useEffect(() => {
    document.title = `${title} · Reckon`;
  }, [title]);
  return (
    <div className="console">
      <a className="skip" href="#view">
        Skip to the view
      </a>
      <header className="top">
        <Link to="overview" className="brand">
          <img src="/console/icon.svg" alt="" /> Reckon
        </Link>
        <ClusterName />
        <nav aria-label="Views">
          {MENU.map(([name]) => (
            <Link key={name} to={name.toLowerCase()} aria-current={name === title ? "page" : undefined}>
              {name}
            </Link>
          ))}
        </nav>
        <SearchField />
        <NamespaceField />
        <div className="account">
          <ThemeButton />
          <span className="actor person" title={`Signed in as ${visible(user)}`}>
            <LongName text={user} />
          </span>
          {canSignOut && (
            <button type="button" onClick={signOut}>
              Sign out
            </button>
          )}
        </div>
      </header>
      <Slider />
      <Connection />
      <main id="view" tabIndex={-1}>
        <ErrorBoundary resetKey={params} key={view}>
          {View ? <View /> : <Notice title="The console has no such page" />}
        </ErrorBoundary>
      </main>
    </div>
  );
}

/** Any name can be typed, because a user of one namespace may not list them. */
function NamespaceField() {
  const { data } = useGet<Table>("/api/v1/namespaces", { includeObject: "None", limit: 1000 }, true, { accept: TABLE });
  const names = data?.rows?.map(({ cells }) => String(cells[0])) ?? [];
  // A link to a diff or a restore may name an object's own namespace, which this field then replaces.
  const clears = useView() === "object" ? [] : ["namespace"];
  const read = (text: string) => ({ ns: text.replace(/^(ns|namespaces?)[/ ]/i, "") });
  return <TextField label="Namespace" name="ns" placeholder="All namespaces" suggestions={names} read={read} clears={clears} />;
}

function ClusterName() {
  const { cluster } = useLive();
  return (
    cluster && (
      <span className="badge plain" title="Cluster">
        <LongName text={cluster} title={`Cluster ${visible(cluster)}`} />
      </span>
    )
  );
}

function ThemeButton() {
  const [theme, setTheme] = useState(savedTheme);
  useEffect(() => applyTheme(theme), [theme]);
  const label = `Theme: ${theme}. Change to ${nextTheme(theme)}`;
  return <button type="button" className="theme" title={label} aria-label={label} onClick={() => setTheme(nextTheme(theme))} />;
}

function Connection() {
  const { problem } = useLive();
  if (!problem) return <Gaps />;
  return (
    <div className="banner" role="alert">
      <strong>Disconnected:</strong> {problem}. The page may be out of date, and recovers by itself.
    </div>
  );
}

function Gaps() {
  const gaps = useGaps();
  if (gaps.length === 0) return null;
  return (
    <div className="banner" role="alert">
      <strong>Incomplete:</strong> {gaps.map(({ text }) => visible(text)).join("; ")}.{" "}
      <button type="button" onClick={dismissGaps}>
        Dismiss
      </button>
    </div>
  );
}
