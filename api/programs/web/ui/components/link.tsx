// Links within the console. They keep the moment and the namespace.

import type { AnchorHTMLAttributes, MouseEvent } from "react";
import type { Query } from "../api/client";
import { keyText } from "../api/kinds";
import type { Key } from "../api/types";
import { changeParams } from "../state/change";
import { go, href, useParams } from "../state/location";
import { LongName, labelOf } from "./long-name";

type Anchor = AnchorHTMLAttributes<HTMLAnchorElement>;

interface Props extends Anchor {
  to: string;
  query?: Query;
}

export function Link({ to, query = {}, ...rest }: Props) {
  const url = href(to, query, useParams());
  const follow = (event: MouseEvent) => {
    if (event.ctrlKey || event.metaKey || event.shiftKey || event.altKey) return;
    event.preventDefault();
    go(url);
  };
  return <a {...rest} href={url} onClick={follow} />;
}

interface ObjectProps {
  of: Key;
  /** Further parameters, such as another moment. */
  query?: Query;
  /** The text, if it is not the object's kind and name. */
  children?: string;
}

export function ObjectLink({ of, query, children = keyText(of) }: ObjectProps) {
  return (
    <Link to="object" query={{ ...of, ...query }} aria-label={labelOf(children)}>
      <LongName text={children} />
    </Link>
  );
}

/** Opens a change beside its object's history. */
export function ChangeLink({ revision, of, ...rest }: Anchor & { revision: number; of?: Key | null }) {
  const change = changeParams(revision, of);
  if (!of) return <Link {...rest} to="history" query={change} />;
  return <Link {...rest} to="object" query={{ ...of, tab: "history", at: "", ...change }} />;
}

/** A namespace at the top of the page limits an undo, so it follows the object. The link sets none, because it would stay as a filter. */
export function UndoLink({ revision, of, ...rest }: Anchor & { revision: number; of?: Key | null }) {
  const { ns } = useParams();
  const namespace = of?.resource === "namespaces" ? of.name : of?.namespace;
  return <Link {...rest} className="button" to="undo" query={{ revision, ns: ns && namespace, at: "" }} />;
}
