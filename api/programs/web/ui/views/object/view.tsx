// One object at the slider's moment, in tabs.

import { codeOf } from "../../api/client";
import { useJudge } from "../../api/faults";
import { healthOf } from "../../api/health";
import { type Kind, resourceOf, useKind, useObject } from "../../api/kinds";
import type { Key } from "../../api/types";
import { CheckField } from "../../components/fields";
import { Badge } from "../../components/labels";
import { Link } from "../../components/link";
import { Loaded, Notice } from "../../components/states";
import { visible } from "../../format";
import { useParams } from "../../state/location";
import { Search } from "../history";
import { Blame } from "./blame";
import { Deleted, useDeletion } from "./deletion";
import { Events } from "./events";
import { Logs } from "./logs";
import { Summary } from "./summary";
import { Why } from "./why";
import { Yaml } from "./yaml";

const TABS = ["Summary", "YAML", "Events", "Logs", "History", "Blame", "Why"];

export function ObjectView() {
  const { resource = "", namespace = "", name = "" } = useParams();
  if (!resource || !name) return <Notice title="This link names no object" />;
  return <Resolved key={`${resource}/${namespace}/${name}`} of={{ resource, namespace, name }} />;
}

function Resolved({ of }: { of: Key }) {
  const kind = useKind(of.resource, of.namespace);
  return (
    <Loaded query={kind} what="the object">
      {(kind) => <Tabs kind={kind} of={{ ...of, resource: resourceOf(kind) }} />}
    </Loaded>
  );
}

function Tabs({ kind, of }: { kind: Kind; of: Key }) {
  const { at, tab = "summary" } = useParams();
  const object = useObject(kind, of);
  const isMissing = codeOf(object.error) === 404;
  const deletion = useDeletion(of, isMissing);
  const judge = useJudge(of.namespace);
  const health = object.data && !object.error && judge(of, healthOf(kind.kind, object.data));
  return (
    <>
      <div className="toolbar">
        <h1>
          <small>{of.namespace ? `${kind.kind} in ${of.namespace}` : kind.kind}</small>
          {visible(of.name)} {health && <Badge {...health} />}
        </h1>
        <div className="actions">
          <Link className="button" to="diff" query={{ ...of, from: at, at: "" }}>
            {at ? "Compare with now" : "Compare…"}
          </Link>
          <Link className="button" to="restore" query={{ ...of }}>
            Restore…
          </Link>
        </div>
      </div>
      {deletion && <Deleted of={of} deletion={deletion} isMissing={isMissing} />}
      <nav className="tabs" aria-label="Tabs">
        {TABS.filter((title) => title !== "Logs" || of.resource === "pods").map((title) => (
          <Link
            key={title}
            to="object"
            query={{ ...of, tab: title.toLowerCase() }}
            aria-current={title.toLowerCase() === tab && "page"}
          >
            {title}
          </Link>
        ))}
        {tab === "history" && <CheckField label="Routine changes" name="unfold" />}
        {tab === "yaml" && <CheckField label="Managed fields" name="managed" />}
      </nav>
      {tab === "events" && <Events kind={kind} of={of} />}
      {tab === "history" && <Search filter={{ ...of }} isOfOneObject />}
      {tab === "blame" && <Blame of={of} />}
      {tab === "why" && <Why of={of} />}
      {["summary", "yaml", "logs"].includes(tab) && !(isMissing && deletion) && (
        <Loaded query={object} what="the object">
          {(object) => (
            <>
              {tab === "summary" && <Summary kind={kind} object={object} />}
              {tab === "yaml" && <Yaml of={of} object={object} />}
              {tab === "logs" && <Logs pod={object} />}
            </>
          )}
        </Loaded>
      )}
    </>
  );
}
