// Small labels: a state, an actor, a share of a capacity.

import type { Health, Tone } from "../api/health";
import { isPerson, nameOf } from "../api/marks";
import type { Actor } from "../api/types";
import { visible } from "../format";
import { LongName } from "./long-name";

export function Badge({ text, tone }: Health) {
  return <span className={`badge ${tone}`}>{visible(text)}</span>;
}

const CHANGE_TONES: Record<string, Tone> = { created: "good", deleted: "bad", recreated: "warn" };

export function ChangeBadge({ change }: { change: string }) {
  return <Badge text={change} tone={CHANGE_TONES[change] ?? "plain"} />;
}

export const actorText = (actor: Actor) => visible(`${actor.impersonator ? `${actor.impersonator} as ` : ""}${nameOf(actor)}`);

/** People have a diamond, as on the timeline. */
export function ActorName({ actor }: { actor: Actor }) {
  const origin = actor.address ? visible(`${actor.client} from ${actor.address}`) : actor.kind;
  return (
    <span className={isPerson(actor) ? "actor person" : "actor"} title={origin}>
      <LongName text={actorText(actor)} title={`${actorText(actor)} (${origin})`} />
    </span>
  );
}

interface GaugeProps {
  label: string;
  used: number;
  of: number;
  format?: (n: number) => string;
}

export function Gauge({ label, used, of, format = String }: GaugeProps) {
  const share = of > 0 ? Math.min(1, used / of) : 0;
  return (
    <div className="gauge">
      <span>{label}</span>
      <span>
        {format(used)} / {format(of)}
      </span>
      <div className={share > 0.9 ? "bar full" : "bar"}>
        <div style={{ width: `${share * 100}%` }} />
      </div>
    </div>
  );
}
