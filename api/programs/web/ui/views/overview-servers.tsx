// The overview's cards about the servers in the present: the Raft members, their latest events, and the settings in which they differ.

import { useGet } from "../api/queries";
import type { Member, MemberList, Status } from "../api/types";
import { Badge } from "../components/labels";
import { ServerEvents } from "../components/server-events";
import { Loaded } from "../components/states";
import { visible } from "../format";

export function ServerCards({ status }: { status?: Status }) {
  const query = useGet<MemberList>("/reckon/v1/members", { events: true }, true);
  const events = query.data?.events;
  return (
    <>
      <section className="card" aria-label="Servers">
        <h2>
          Raft members <small>now{status && `, term ${status.term}`}</small>
        </h2>
        <Loaded query={query} what="members">
          {({ members }) => members.map((member) => <MemberRow key={member.id} {...member} />)}
        </Loaded>
      </section>
      {events && (
        <section className="card" aria-label="Server events">
          <h2>
            Server events <small>the latest, in UTC</small>
          </h2>
          <ServerEvents of={events} />
        </section>
      )}
      {status?.differingSettings && (
        <section className="card" aria-label="Differing settings">
          <h2>
            Differing settings <small>now</small>
          </h2>
          {status.differingSettings.map((text) => (
            <p key={text}>{visible(text)}</p>
          ))}
        </section>
      )}
    </>
  );
}

function MemberRow({ name, address, role, answers, lag, version, commit }: Member) {
  return (
    <p className="row">
      <span title={address}>
        {name}
        <br />
        <small className="muted">
          {version ? `${version} (${commit?.slice(0, 12) ?? "commit unknown"})` : "version unknown"}
        </small>
      </span>
      {typeof lag === "number" && (
        <span className="muted" title="Log entries behind the leader">
          lag {lag}
        </span>
      )}
      {answers === false ? (
        <Badge text="unreachable" tone="bad" />
      ) : (
        <Badge text={role} tone={role === "leader" ? "good" : "plain"} />
      )}
    </p>
  );
}
