// New leaders, and servers that went or returned, as history has recorded them.

import type { ServerEvent } from "../api/types";
import { visible, when } from "../format";

export function ServerEvents({ of }: { of: ServerEvent[] }) {
  return (
    <ul className="server-events">
      {of.map(({ at, text }) => (
        <li key={at.revision}>
          <small>{when(at).replace(/\.\d+$/, "")}</small> {visible(text)}
        </li>
      ))}
    </ul>
  );
}
