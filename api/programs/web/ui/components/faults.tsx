// All that is unhealthy at the slider's moment, grouped by root, as `reckon why -A` prints it.

import { useQuery } from "@tanstack/react-query";
import { json, withQuery } from "../api/client";
import { keyText } from "../api/kinds";
import { caching } from "../api/queries";
import type { FaultGroup, Faults } from "../api/types";
import { count, SECOND } from "../format";
import { useParams } from "../state/location";
import { DiagnosisFacts } from "./diagnosis";
import { Badge } from "./labels";
import { ObjectLink } from "./link";
import { Loaded } from "./states";
import { NotSeen } from "./unseen";

/** It takes a core of the server, so it does not follow each revision. */
const REFRESH_MS = 10 * SECOND;
const AFFECTED_MAX = 8;

export function WhatIsWrong() {
  const { at, ns } = useParams();
  const url = withQuery("/reckon/v1/faults", { namespace: ns, at });
  const query = useQuery({
    queryKey: [url],
    queryFn: ({ signal }) => json<Faults>(url, { signal }),
    ...caching(false),
    ...(!at && { staleTime: 0, refetchInterval: REFRESH_MS }),
  });
  const title = at ? "What was wrong" : "What is wrong now";
  return (
    <section className="stack" aria-label={title}>
      <h2>{title}</h2>
      <Loaded query={query} what="the faults">
        {({ groups, checked, unseen }) => (
          <>
            {groups.length === 0 && (
              <p>
                <Badge text="No symptom" tone="good" /> in {count(checked, "object")}
              </p>
            )}
            {groups.map((group) => (
              <Group key={Object.values(group.key).join("/")} of={group} />
            ))}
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
      <DiagnosisFacts of={diagnosis} />
      {affected.length > 0 && (
        <p className="affected">
          <span className="muted">Also affected</span>
          {affected.slice(0, AFFECTED_MAX).map((it) => (
            <ObjectLink key={Object.values(it.key).join("/")} of={it.key} />
          ))}
          {affected.length > AFFECTED_MAX && `and ${affected.length - AFFECTED_MAX} more`}
        </p>
      )}
    </article>
  );
}
