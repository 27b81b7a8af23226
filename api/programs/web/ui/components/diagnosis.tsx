// The first lines of `reckon why`, as a path from the symptom to the change behind it.

import { stateBadge } from "../api/health";
import type { Link as Change, Culprit, Diagnosis, GitRepair, Key, PathStep, Repair } from "../api/types";
import { duration, fieldText, visible, when } from "../format";
import { Elsewhere } from "./elsewhere";
import { ActorName, Badge } from "./labels";
import { ChangeLink, ObjectLink, UndoLink } from "./link";
import { ManagerDetails } from "./managed";
import { OtherChanges } from "./other-changes";
import { DiagnosedNamespace, PlacedLink } from "./placed-link";
import { ServerEvents } from "./server-events";
import { NotSeen } from "./unseen";

const FIELDS_MAX = 3;
const EFFECTS_MAX = 12;
const EFFECTS = { deleted: "deletes", updated: "reverts", created: "brings back" };

export function DiagnosisFacts({ of, subject }: { of: Diagnosis; subject: Key }) {
  return (
    <DiagnosedNamespace value={subject.namespace}>
      <Facts of={of} />
    </DiagnosedNamespace>
  );
}

/** A cause's buttons undo its one revision, so they must not stand for the undo of a whole operation or of a manager's origin. */
function isUndoOfOne({ change }: Culprit, repair?: Repair | null): boolean {
  const isOwnRevision = new RegExp(`^reckon undo ${change.revision}($| -)`).test(repair?.commands[0] ?? "");
  return isOwnRevision && !change.managed && !repair?.partial;
}

function Facts({ of }: { of: Diagnosis }) {
  const { symptom, noLog, causes, lastOutage, path = [], repair, git, accept } = of;
  const first = causes[0];
  const hasButtons = first !== undefined && isUndoOfOne(first, repair);
  return (
    <div className="diagnosis">
      <ol className="path" aria-label="From the symptom to the change">
        <li className={symptom ? "failing" : undefined}>
          {symptom ? (
            <Report {...of} />
          ) : (
            <p>
              <Badge {...(of.state === "asAsked" ? { text: "No symptom", tone: "good" } : stateBadge(of.state))} />{" "}
              {lastOutage?.to &&
                `It was last ${lastOutage.health} at ${when(lastOutage.from)}, for ${duration(Date.parse(lastOutage.to.time) - Date.parse(lastOutage.from.time))}.`}
            </p>
          )}
          {noLog && <p className="muted">No log: {visible(noLog)}</p>}
        </li>
        {path.slice(1).map(({ key, ...step }) => (
          <li
            key={Object.values(key).join("/")}
            className={`${step.symptom ? "failing" : ""} ${step.inferred ? "inferred" : ""}`}
          >
            <p>
              <span className="muted">{step.relation}</span> <PlacedLink of={key} />
            </p>
            <Report {...step} />
          </li>
        ))}
        {first && (
          <li className={first.certainty === "recorded" ? "act" : "act inferred"}>
            <Cause {...first} undo={hasButtons ? first.undo : null} isUntested={hasButtons && repair?.kind === "dryRun"} />
          </li>
        )}
      </ol>
      {symptom && causes.length === 0 && (
        <p>No change was found that explains it{of.partial && ", in the part that was seen"}.</p>
      )}
      {repair && <Advice {...repair} hasButtons={hasButtons} />}
      {git && <GitAdvice {...git} />}
      {accept && (
        <section aria-label="Accept">
          <p>If the new volume is meant:</p>
          <pre>{visible(accept)}</pre>
        </section>
      )}
      <Faults title="Other failing dependencies" of={of.branches?.flatMap((branch) => branch.slice(-1))} />
      <Changes title="Restarts that brought it to light" of={of.triggers} />
      <Faults title="Other faults in the namespace" of={of.otherFaults} />
      {of.serverEvents && (
        <section aria-label="Servers' events">
          <p className="muted">The servers around that time{of.moreServerEvents && ", among other events that History lists"}</p>
          <ServerEvents of={of.serverEvents} />
        </section>
      )}
      <NotSeen of={of.unseen} />
      <OtherChanges of={of} />
      {of.elsewhere && <Elsewhere of={of.elsewhere} />}
    </div>
  );
}

/** The buttons of the first cause stand for an undo's own command. */
export function Advice({ kind, reason, commands, also = [], hasButtons }: Repair & { hasButtons: boolean }) {
  const shown = commands.filter((command) => !hasButtons || !command.startsWith("reckon undo "));
  const title = { undo: hasButtons ? "After the undo" : "Undo", dryRun: "Untested", restart: "Stale", supply: "Missing" }[kind];
  return (
    (reason || shown.length > 0) && (
      <section aria-label="Repair">
        <p>
          <Badge text={title ?? kind} tone="warn" /> {visible(reason)}
        </p>
        {shown.length > 0 && <pre>{visible(shown.join("\n"))}</pre>}
        {Object.entries(EFFECTS).map(([change, verb]) => (
          <SideEffects key={change} verb={verb} of={also.filter((it) => it.change === change).map((it) => it.key)} />
        ))}
      </section>
    )
  );
}

function SideEffects({ verb, of }: { verb: string; of: Key[] }) {
  return (
    of.length > 0 && (
      <p className="affected">
        <span className="muted">It also {verb}</span>
        {of.slice(0, EFFECTS_MAX).map((key) => (
          <PlacedLink key={Object.values(key).join("/")} of={key} />
        ))}
        {of.length > EFFECTS_MAX && `and ${of.length - EFFECTS_MAX} more`}
      </p>
    )
  );
}

export function GitAdvice({ step, afterwards, warning }: GitRepair) {
  return (
    <section aria-label="In git">
      {warning && <p className="banner">{visible(warning)}.</p>}
      <p>
        <Badge text="In git" tone="warn" /> {visible(step)}
      </p>
      {afterwards && (
        <>
          <p>Afterwards, this returns what git cannot: data, addresses and generated Secrets.</p>
          <pre>{visible(afterwards)}</pre>
        </>
      )}
    </section>
  );
}

/** The manager that made a change, if one did. */
export function Manager({ of }: { of: Change }) {
  return (
    of.managed && (
      <div>
        For <ManagerDetails managed={of.managed} revision={of.revision} />
      </div>
    )
  );
}

export function Faults({ title, of = [] }: { title: string; of?: PathStep[] }) {
  return (
    of.length > 0 && (
      <section aria-label={title}>
        <p className="muted">{title}</p>
        {of.map(({ key, state, symptom }) => (
          <p key={Object.values(key).join("/")}>
            <Badge {...stateBadge(state)} /> <PlacedLink of={key} /> {visible(symptom ?? "")}
          </p>
        ))}
      </section>
    )
  );
}

type Reported = Pick<PathStep, "state" | "symptom" | "since" | "pod" | "reason" | "log"> & { sinceOrEarlier?: boolean };

function Report({ state, symptom, since, sinceOrEarlier, pod, reason, log }: Reported) {
  return (
    <>
      {symptom && (
        <p>
          {state && <Badge {...stateBadge(state)} />} <strong>{visible(symptom)}</strong>{" "}
          {since && (
            <span className="muted">
              since {when(since)} UTC{sinceOrEarlier && " or earlier"}
            </span>
          )}
        </p>
      )}
      {reason && (
        <p>
          {pod && <ObjectLink of={pod}>{pod.name}</ObjectLink>} {visible(reason)}
        </p>
      )}
      {log.length > 0 && <pre>{visible(log.join("\n"))}</pre>}
    </>
  );
}

function Fields({ of }: { of: Change }) {
  return (
    <>
      <p>
        {of.key ? <PlacedLink of={of.key} /> : visible(of.happened)} {of.change}
      </p>
      {of.diff?.slice(0, FIELDS_MAX).map((line) => (
        <pre key={line.keyedPath ?? line.path}>{fieldText(line)}</pre>
      ))}
      <Manager of={of} />
    </>
  );
}

function Changes({ title, of = [] }: { title: string; of?: Change[] }) {
  return (
    of.length > 0 && (
      <details>
        <summary>
          {title} ({of.length})
        </summary>
        {of.map((change) => (
          <section key={change.revision}>
            <p>
              <ActorName actor={change.actor} /> at {when(change)}
            </p>
            <Fields of={change} />
          </section>
        ))}
      </details>
    )
  );
}

function Cause(cause: Culprit & { isUntested: boolean }) {
  const { certainty, evidence, change, together, operation, undo, caveats, isUntested } = cause;
  const title = certainty === "recorded" ? "Cause" : "Suspect";
  return (
    <section aria-label={title}>
      <p>
        <Badge text={title} tone={certainty === "recorded" ? "bad" : "warn"} /> <ActorName actor={change.actor} /> at{" "}
        {when(change)}: {visible(evidence)}
      </p>
      <Fields of={change} />
      {together?.map((other) => (
        <Fields key={other.changeRevision} of={other} />
      ))}
      {operation && (
        <p>
          As a part of {visible(operation.text)}, whose id is {visible(operation.id)}.
        </p>
      )}
      {caveats?.map((caveat) => (
        <p className="banner" key={caveat}>
          An undo may not be enough: {visible(caveat)}.
        </p>
      ))}
      {(undo || (isUntested && change.changeRevision)) && (
        <div className="actions">
          <ChangeLink className="button" revision={change.revision} of={change.key}>
            Show the change
          </ChangeLink>
          <UndoLink revision={change.revision} of={change.key}>
            {undo ? `Undo ${change.revision}` : `Preview an untested undo of ${change.revision}`}
          </UndoLink>
        </div>
      )}
    </section>
  );
}
