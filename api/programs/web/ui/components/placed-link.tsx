// A link in a diagnosis. It names the object's namespace unless that is the one of the diagnosed object.

import { createContext, useContext } from "react";
import type { Key } from "../api/types";
import { visible } from "../format";
import { ObjectLink } from "./link";

export const DiagnosedNamespace = createContext("");

export function PlacedLink({ of }: { of: Key }) {
  const own = useContext(DiagnosedNamespace);
  return (
    <span>
      <ObjectLink of={of} />
      {of.namespace && of.namespace !== own && ` in ${visible(of.namespace)}`}
    </span>
  );
}
