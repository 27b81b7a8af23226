// A lane's band of health, and the diagnosis of one of its periods.

import type { MouseEvent } from "react";
import { isOutage, type Period } from "../../api/bands";
import { MASKED, useGet } from "../../api/queries";
import type { Chain, HealthBand, Key } from "../../api/types";
import { DiagnosisFacts } from "../../components/diagnosis";
import { ObjectLink } from "../../components/link";
import { Panel } from "../../components/panel";
import { Loaded, Notice } from "../../components/states";
import { duration, iso, visible, when } from "../../format";
import { NO_CHANGE } from "../../state/change";
import { setParams, useParams } from "../../state/location";

/** A narrower period has no room for its length. */
const LABEL_PERCENT_MIN = 12;
/** An outage that is this near a click is meant, because it may be too narrow to hit. */
const REACH_PIXELS = 8;

const lengthText = ({ type, start, end }: Period) => `${type} ${duration(end - start)}`;

function label(period: Period): string {
  const { from, symptom } = period.span;
  return visible(`${lengthText(period)} from ${when(from)}${symptom && `: ${symptom}`}`);
}

interface Props {
  band: HealthBand;
  periods: Period[];
  percent: (time: number) => number;
  /** Whether the range ends in the present. */
  follows: boolean;
}

/** It is one button. A click chooses the period below it, and a key the last outage. */
export function Band({ band, periods, percent, follows }: Props) {
  const last = periods.findLast(isOutage) ?? periods.at(-1);
  if (!last) return null;
  const clicked = ({ detail, clientX, currentTarget }: MouseEvent): Period | undefined => {
    if (detail === 0) return undefined;
    const { left, width } = currentTarget.getBoundingClientRect();
    const x = (time: number) => left + (width * percent(time)) / 100;
    const isWithin = (reach: number) => (period: Period) =>
      clientX >= x(period.start) - reach && clientX <= x(period.end) + reach;
    const outages = periods.filter(isOutage);
    return outages.find(isWithin(0)) ?? outages.find(isWithin(REACH_PIXELS)) ?? periods.find(isWithin(0));
  };
  const explain = (event: MouseEvent) => {
    const { span, start, end } = clicked(event) ?? last;
    // At its ends, the fault has not shown yet or is being repaired.
    const at = !span.to && follows ? "" : iso(Math.floor((start + end) / 2));
    setParams({ of: band.key.resource, namespace: band.key.namespace, name: band.key.name, at, ...NO_CHANGE });
  };
  return (
    <button type="button" className="band" aria-label={label(last)} onClick={explain}>
      {band.truncated && <small>Too many versions; move the range to see earlier ones.</small>}
      {periods.map((period) => {
        const left = percent(period.start);
        const width = percent(period.end) - left;
        return (
          <span
            key={period.span.from.revision}
            className={`period ${period.type}`}
            style={{ left: `${left}%`, width: `${width}%` }}
            title={label(period)}
          >
            {isOutage(period) && width >= LABEL_PERCENT_MIN && lengthText(period)}
          </span>
        );
      })}
    </button>
  );
}

export function Explanation({ of }: { of: Key }) {
  const { at } = useParams();
  const query = useGet<Chain>("/reckon/v1/why", { ...of, at, diagnose: true, ...MASKED }, !at);
  return (
    <Panel label="Diagnosis" title={<ObjectLink of={of} />} closes={{ of: "", namespace: "", name: "" }}>
      <Loaded query={query} what="the diagnosis">
        {({ diagnosis }) =>
          diagnosis ? <DiagnosisFacts of={diagnosis} subject={of} /> : <Notice title="It is not there at this moment" />
        }
      </Loaded>
    </Panel>
  );
}
