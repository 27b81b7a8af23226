// One object at the slider's moment, in tabs.

import { useJudge } from "../../api/faults";
import { healthOf } from "../../api/health";
import { type Kind, resourceOf, useObject } from "../../api/kinds";
import { useGet } from "../../api/queries";
import type { Key } from "../../api/types";
import { CheckField } from "../../components/fields";
import { Badge } from "../../components/labels";
import { Link } from "../../components/link";
import { Loaded } from "../../components/states";
import { visible } from "../../format";
import { useParams } from "../../state/location";
import { Search } from "../history";
import { Blame } from "./blame";
import { Events } from "./events";
import { Logs } from "./logs";
import { Summary } from "./summary";
import { Why } from "./why";
import { Yaml } from "./yaml";

const TABS = ["Summary", "YAML", "Events", "Logs", "History", "Blame", "Why"];

export function ObjectView() {
  const { resource = "", namespace = "", name = "" } = useParams();
  return <Resolved key={`${resource}/${namespace}/${name}`} of={{ resource, namespace, name }} />;
}

function Resolved({ of }: { of: Key }) {
  const kind = useGet<Kind>("/reckon/v1/resource", { resource: of.resource, namespace: of.namespace }, false);
  return (
    <Loaded query={kind} what="the object">
      {(kind) => <Tabs kind={kind} of={{ ...of, resource: resourceOf(kind) }} />}
    </Loaded>
  );
}

function Tabs({ kind, of }: { kind: Kind; of: Key }) {
  const { at, tab = "summary" } = useParams();
  const object = useObject(kind, of);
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
      {tab === "history" && <Search filter={{ ...of }} />}
      {tab === "blame" && <Blame of={of} />}
      {tab === "why" && <Why of={of} />}
      {["summary", "yaml", "logs"].includes(tab) && (
        <Loaded query={object} what="the object">
          {(object) => (
            <>
              {tab === "summary" && <Summary kind={kind} object={object} />}
              {tab === "yaml" && <Yaml object={object} />}
              {tab === "logs" && <Logs pod={object} />}
            </>
          )}
        </Loaded>
      )}
    </>
  );
}
