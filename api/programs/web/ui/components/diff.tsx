// Differences: two versions of an object side by side, and a list of changed fields.

import { diffWordsWithSpace, structuredPatch } from "diff";
import { useMemo } from "react";
import type { FieldChange } from "../api/types";
import { valueText, visible } from "../format";
import { Notice } from "./states";

const CONTEXT_LINES = 4;
const DIFF_TIMEOUT_MS = 2000;
/** Longer lines are not compared word by word. */
const WORD_DIFF_CHARS_MAX = 500;
const FIELDS_MAX = 50;

interface Line {
  number: number;
  text: string;
}

interface Row {
  left?: Line;
  right?: Line;
  isChanged?: boolean;
}

/** A row without lines stands for unchanged ones. Undefined if the comparison takes too long. */
function rowsOf(before: string, after: string): Row[] | undefined {
  const patch = structuredPatch("", "", before, after, "", "", { context: CONTEXT_LINES, timeout: DIFF_TIMEOUT_MS });
  return patch?.hunks.flatMap(({ oldStart, newStart, lines }) => {
    const rows: Row[] = oldStart > 1 ? [{}] : [];
    let [left, right, unpaired] = [oldStart, newStart, rows.length];
    for (const line of lines) {
      const text = line.slice(1);
      if (line.startsWith("-")) {
        rows.push({ left: { number: left++, text }, isChanged: true });
      } else if (line.startsWith("+")) {
        rows[unpaired] = { ...rows[unpaired], right: { number: right++, text }, isChanged: true };
        unpaired++;
      } else if (line.startsWith(" ")) {
        unpaired = rows.push({ left: { number: left++, text }, right: { number: right++, text } });
      }
    }
    return rows;
  });
}

function Side({ row, side }: { row: Row; side: "left" | "right" }) {
  const { left, right, isChanged } = row;
  const line = row[side];
  const Changed = side === "left" ? "del" : "ins";
  const byWord = isChanged && left && right && left.text.length + right.text.length < WORD_DIFF_CHARS_MAX;
  const words = byWord ? diffWordsWithSpace(left.text, right.text) : [{ value: line?.text, added: false, removed: false }];
  const own = words.filter((word) => !(side === "left" ? word.added : word.removed));
  const className = !isChanged ? "same" : !line ? "absent" : side === "left" ? "removed" : "added";
  return (
    <>
      <td className={`number ${className}`}>{line?.number}</td>
      <td className={`text ${className}`}>
        {own.map(({ value, added, removed }, index) => (added || removed ? <Changed key={index}>{value}</Changed> : value))}
      </td>
    </>
  );
}

interface Props {
  /** Empty for an object that is absent. */
  before: string;
  after: string;
  titles: [string, string];
}

export function SideBySide({ before, after, titles }: Props) {
  const rows = useMemo(() => rowsOf(visible(before), visible(after)), [before, after]);
  if (!rows) return <Notice title="These versions are too large to compare here. Use 'reckon diff'." />;
  if (rows.length === 0) return <Notice title="It was changed, and then changed back" />;
  return (
    <table className="side-by-side">
      <colgroup>
        <col className="number" />
        <col />
        <col className="number" />
        <col />
      </colgroup>
      <thead>
        <tr>
          <th colSpan={2}>{titles[0]}</th>
          <th colSpan={2}>{titles[1]}</th>
        </tr>
      </thead>
      <tbody>
        {rows.map((row, index) => (
          <tr key={index}>
            {row.left || row.right ? (
              <>
                <Side row={row} side="left" />
                <Side row={row} side="right" />
              </>
            ) : (
              <td className="gap" colSpan={4}>
                ⋯
              </td>
            )}
          </tr>
        ))}
      </tbody>
    </table>
  );
}

function breakableAtDots(path: string) {
  return [...path.matchAll(/[^.]*\.|[^.]+/g)].map((part) => (
    <span key={part.index}>
      {part[0]}
      <wbr />
    </span>
  ));
}

export function FieldChanges({ diff }: { diff: FieldChange[] }) {
  const shown = diff.filter(({ path }) => !/^metadata\.(resourceVersion|managedFields|generation)/.test(path));
  return (
    <dl className="field-changes">
      {shown.slice(0, FIELDS_MAX).map(({ path, from, to }) => (
        <div key={path}>
          <dt>{breakableAtDots(visible(path))}</dt>
          {from !== undefined && from !== null && <dd className="removed">{valueText(from)}</dd>}
          {to !== undefined && to !== null && <dd className="added">{valueText(to)}</dd>}
        </div>
      ))}
      {shown.length > FIELDS_MAX && <div>and {shown.length - FIELDS_MAX} more fields</div>}
    </dl>
  );
}
