// Why an object is as it is at the slider's moment: its diagnosis, what it waits for, its node, and who caused it.

import { keyText } from "../../api/kinds";
import { MASKED, useGet } from "../../api/queries";
import type { Chain, Key, Scheduling } from "../../api/types";
import { Advice, DiagnosisFacts, GitAdvice, Manager } from "../../components/diagnosis";
import { ActorName, Badge } from "../../components/labels";
import { Link } from "../../components/link";
import { Loaded } from "../../components/states";
import { clock, count, visible } from "../../format";
import { useParams } from "../../state/location";

const NO_TRACE: Record<string, string> = {
  pruned: "retention has removed the state that the scheduler read",
  otherLogic: "a release with another scheduler led at that time",
  notReproduced: "deciding the round again does not give this bind",
  timedOut: "reading the cluster as of the round took too long",
  notScheduled: "the pod was given its node without the scheduler",
  forbidden: "you may not list nodes",
};

export function Why({ of }: { of: Key }) {
  const { at } = useParams();
  // It takes a core of the server, so it does not follow each revision.
  const query = useGet<Chain>("/reckon/v1/why", { ...of, at, state: true, diagnose: true, ...MASKED }, !at, { isCostly: true });
  return (
    <Loaded query={query} what="the explanation">
      {({ state, diagnosis, ...created }) => (
        <div className="stack">
          {diagnosis && (
            <section className="card" aria-label="Diagnosis">
              <h2>Diagnosis</h2>
              <DiagnosisFacts of={diagnosis} subject={of} />
            </section>
          )}
          {!!state?.waiting.length && (
            <section className="card">
              <h2>Waiting</h2>
              {state.waiting.map(({ reason, message }) => (
                <p key={reason + message}>
                  <Badge text={reason} tone="warn" /> {visible(message)}
                </p>
              ))}
            </section>
          )}
          {state?.scheduling && <Placement scheduling={state.scheduling} />}
          {state?.deletion && <Causes title="Why it was deleted" of={state.deletion} />}
          {(state?.repair || state?.git) && (
            <section className="card" aria-label="How it comes back">
              <h2>How it comes back</h2>
              {state.repair && <Advice {...state.repair} hasButtons={false} />}
              {state.git && <GitAdvice {...state.git} />}
            </section>
          )}
          {state?.autoscaling && <Causes title="Why it was last scaled" of={state.autoscaling} />}
          <Causes title="Why it exists" of={created} />
          <button type="button" disabled={query.isFetching} onClick={() => query.refetch()}>
            Explain again
          </button>
        </div>
      )}
    </Loaded>
  );
}

function Placement({ scheduling: { node, bind, trace, noTrace } }: { scheduling: Scheduling }) {
  const plugins = Object.entries(trace?.weights ?? {});
  return (
    <section className="card placement" aria-label="Scheduling">
      <h2>{node ? `Why ${node}, and not the others` : "Why it has no node"}</h2>
      {bind && <p>{visible(bind.intentText)}</p>}
      {!bind && trace && (
        <p>
          {trace.feasible} of {count(trace.nodes, "node")} fit.
        </p>
      )}
      {noTrace && <p className="muted">There are no scores, because {NO_TRACE[noTrace] ?? noTrace}.</p>}
      {!!trace?.rejections.length && (
        <table aria-label="Rejected nodes">
          <thead>
            <tr>
              <th>Rejected nodes</th>
              <th>Filter</th>
              <th>Reason</th>
            </tr>
          </thead>
          <tbody>
            {trace.rejections.map(({ plugin, reason, count, nodes }) => (
              <tr key={plugin + reason}>
                <td>
                  {nodes.join(", ")}
                  {count > nodes.length && ` and ${count - nodes.length} more`}
                </td>
                <td>{plugin}</td>
                <td>{reason}</td>
              </tr>
            ))}
          </tbody>
        </table>
      )}
      {!!trace?.candidates.length && (
        <>
          <table aria-label="Scores">
            <thead>
              <tr>
                <th>Node</th>
                <th>Total</th>
                {plugins.map(([plugin, weight]) => (
                  <th key={plugin}>
                    {plugin} ×{weight}
                  </th>
                ))}
              </tr>
            </thead>
            <tbody>
              {trace.candidates.map((candidate) => (
                <tr key={candidate.node} className={candidate.node === node ? "selected" : undefined}>
                  <td>{candidate.node}</td>
                  <td>
                    <strong>{candidate.total}</strong>
                  </td>
                  {plugins.map(([plugin]) => {
                    const [score = 0, best = 0] = [candidate.scores[plugin], trace.candidates[0]?.scores[plugin]];
                    return <td key={plugin}>{score < best ? <Badge text={String(score)} tone="warn" /> : score}</td>;
                  })}
                </tr>
              ))}
            </tbody>
          </table>
          <p className="muted">A score below the best node's is marked. A hash orders equal totals.</p>
        </>
      )}
    </section>
  );
}

function Causes({ title, of }: { title: string; of: Chain }) {
  return (
    <section className="card" aria-label={title}>
      <h2>{title}</h2>
      <ol className="chain">
        {of.chain.map(({ revision, time, actor, intentText, key }, index) => (
          <li key={revision}>
            <span className="muted">{index > 0 && "because"}</span>
            <ActorName actor={actor} />
            <span>
              {visible(intentText)} <small>{key && keyText(key)}</small>
            </span>
            <span className="muted">{clock(time)}</span>
            <Link to="causes" query={{ revision }}>
              Graph of {revision}
            </Link>
          </li>
        ))}
      </ol>
      {of.chain.map((change) => (
        <Manager key={change.revision} of={change} />
      ))}
      {!of.complete && (
        <p className="muted">{of.forbidden ? "You may not read the earlier causes." : "Earlier causes are not retained."}</p>
      )}
    </section>
  );
}
