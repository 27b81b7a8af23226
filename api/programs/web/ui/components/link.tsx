// Links within the console. They keep the moment and the namespace.

import { type AnchorHTMLAttributes, Children, type MouseEvent, type ReactNode } from "react";
import type { Query } from "../api/client";
import { keyText } from "../api/kinds";
import type { Key } from "../api/types";
import { visible } from "../format";
import { go, href, useParams } from "../state/location";

interface Props extends AnchorHTMLAttributes<HTMLAnchorElement> {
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

export function ObjectLink({ of, children }: { of: Key; children?: ReactNode }) {
  return (
    <Link to="object" query={{ ...of }}>
      {Children.map(children ?? keyText(of), (it) => (typeof it === "string" ? visible(it) : it))}
    </Link>
  );
}
