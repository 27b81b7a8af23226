// All that is unhealthy at the slider's moment, grouped by root, as `reckon why -A` prints it.

import { useFaults } from "../api/faults";
import { keyId, keyText } from "../api/kinds";
import type { FaultGroup } from "../api/types";
import { count, visible } from "../format";
import { useParams } from "../state/location";
import { DiagnosisFacts, Faults } from "./diagnosis";
import { Badge } from "./labels";
import { ObjectLink } from "./link";
import { DiagnosedNamespace, PlacedLink } from "./placed-link";
import { Loaded } from "./states";
import { NotSeen } from "./unseen";

const AFFECTED_MAX = 8;

export function WhatIsWrong() {
  const { at, ns } = useParams();
  const query = useFaults(ns);
  const title = at ? "What was wrong" : "What is wrong now";
  return (
    <section className="stack" aria-label={title}>
      <h2>
        {title} {ns && <small>in the namespace {visible(ns)}</small>}
      </h2>
      <Loaded query={query} what="the faults">
        {({ groups, moreRoots, checked, unseen }) => (
          <>
            {groups.length === 0 && (
              <p>
                <Badge text="No symptom" tone="good" /> in {count(checked, "object")}
                {ns && ` of the namespace ${visible(ns)}. Other namespaces were not checked.`}
              </p>
            )}
            {groups.map((group) => (
              <Group key={Object.values(group.key).join("/")} of={group} />
            ))}
            <Faults title="More roots" of={moreRoots} />
            <NotSeen of={unseen} />
          </>
        )}
      </Loaded>
    </section>
  );
}

function Group({ of: { key, diagnosis, affected } }: { of: FaultGroup }) {
  return (
    <article className="card fault" aria-label={keyText(key)}>
      <h3>
        <ObjectLink of={key} /> <small>{key.namespace}</small>
      </h3>
      <DiagnosisFacts of={diagnosis} subject={key} />
      {affected.length > 0 && (
        <p className="affected">
          <span className="muted">Also affected</span>
          <DiagnosedNamespace value={key.namespace}>
            {affected.slice(0, AFFECTED_MAX).map((it) => (
              <PlacedLink key={keyId(it.key)} of={it.key} />
            ))}
          </DiagnosedNamespace>
          {affected.length > AFFECTED_MAX && `and ${affected.length - AFFECTED_MAX} more`}
        </p>
      )}
    </article>
  );
}
