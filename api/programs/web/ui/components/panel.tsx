// The panel with the details of what is selected: beside the view, or in a narrow window at its lower edge.

import type { ReactNode } from "react";
import type { Query } from "../api/client";
import { setParams } from "../state/location";

interface Props {
  label: string;
  title: ReactNode;
  /** The parameters with which it is closed. Without them it has no such button. */
  closes?: Query;
  isWide?: boolean;
  children: ReactNode;
}

export function Panel({ label, title, closes, isWide, children }: Props) {
  return (
    <aside className={isWide ? "panel wide card" : "panel card"} aria-label={label}>
      <header>
        <h2>{title}</h2>
        {closes && (
          <button type="button" aria-label="Close" onClick={() => setParams(closes)}>
            ×
          </button>
        )}
      </header>
      {children}
    </aside>
  );
}
