// What a view shows while it loads, when it is empty, and when its request failed.

import type { UseQueryResult } from "@tanstack/react-query";
import { Component, type ReactNode } from "react";
import { codeOf } from "../api/client";
import { useParams } from "../state/location";

export function Notice({ title, children }: { title: string; children?: ReactNode }) {
  return (
    <div className="notice" role="status">
      <strong>{title}</strong>
      {children}
    </div>
  );
}

const TITLES: Record<number, string> = {
  0: "Disconnected",
  400: "The server cannot answer this",
  403: "You may not see this",
  404: "Not found at this moment",
  410: "History does not reach back this far",
  502: "Disconnected",
  503: "Unavailable",
};

export function Failure({ error, title }: { error: Error; title?: string }) {
  const { ns } = useParams();
  const code = codeOf(error);
  const needsNamespace =
    code === 403 && !ns && error.message.includes("cluster scope") && !/^nodes|reckon\.dev/.test(error.message);
  return (
    <Notice title={title ?? TITLES[code ?? -1] ?? "The request failed"}>
      <p>{error.message}</p>
      {needsNamespace && <p>If your rights are in one namespace, enter its name at the top of the page.</p>}
    </Notice>
  );
}

interface Props<T> {
  query: UseQueryResult<T>;
  /** As in "Loading pods". */
  what: string;
  children: (data: T) => ReactNode;
}

/** Without a connection the last answer stays, below the page's banner. */
export function Loaded<T>({ query, what, children }: Props<T>) {
  const { data, error, isPlaceholderData } = query;
  const isOutage = [0, 502, 503, 504].includes(codeOf(error) ?? -1);
  if (error && (data === undefined || !isOutage)) return <Failure error={error} />;
  return (
    <div className="loaded" aria-busy={data === undefined || isPlaceholderData}>
      {data === undefined ? <Notice title={`Loading ${what}…`} /> : children(data)}
    </div>
  );
}

/** Keeps an object of an unexpected shape from blanking the whole page. `resetKey` clears the error when it changes. */
export class ErrorBoundary extends Component<{ resetKey: unknown; children: ReactNode }, { error?: Error }> {
  override state: { error?: Error } = {};

  static getDerivedStateFromError(error: Error) {
    return { error };
  }

  override componentDidUpdate(before: { resetKey: unknown }) {
    if (this.state.error && before.resetKey !== this.props.resetKey) this.setState({ error: undefined });
  }

  override render() {
    return this.state.error ? <Failure error={this.state.error} title="This view cannot be shown" /> : this.props.children;
  }
}
