// Who gave each field of an object its value.

import { useMemo } from "react";
import { useGet } from "../../api/queries";
import type { Blame as Answer, BlamedEvent, Key } from "../../api/types";
import { ChangePanel } from "../../components/change-panel";
import { ActorName, actorText } from "../../components/labels";
import { ManagerName } from "../../components/managed";
import { Loaded } from "../../components/states";
import { type Column, DataTable, nameColumn } from "../../components/table";
import { valueText, visible, when } from "../../format";
import { changeParams } from "../../state/change";
import { setParams, useParams } from "../../state/location";

interface Row {
  of: Key;
  path: string;
  value: unknown;
  event?: BlamedEvent;
}

const COLUMNS: Column<Row>[] = [
  { title: "Field", value: ({ path }) => visible(path), className: "mono path-cell" },
  { ...nameColumn<Row>("Value", ({ value }) => valueText(value).replace(/\s*\n\s*/g, " ")), className: "mono" },
  {
    title: "Set by",
    value: ({ event }) => (event ? actorText(event.actor) : ""),
    cell: ({ event }) =>
      event ? (
        <>
          <ActorName actor={event.actor} />
          <ManagerName managed={event.managed} />
        </>
      ) : (
        <span className="muted">before the retained history</span>
      ),
  },
  { title: "Time (UTC)", value: ({ event }) => (event ? when(event) : ""), className: "time" },
  {
    title: "Revision",
    value: ({ event }) => event?.revision ?? 0,
    cell: ({ event, of }) =>
      event && (
        <button type="button" className="link" onClick={() => setParams(changeParams(event.revision, of))}>
          {event.revision}
        </button>
      ),
  },
];

export function Blame({ of }: { of: Key }) {
  const { at, change } = useParams();
  const query = useGet<Answer>("/reckon/v1/blame", { ...of, at }, !at);
  const rows = useMemo(() => {
    if (!query.data) return [];
    const { key, fields, events } = query.data;
    const byRevision = new Map(events.map((event) => [event.revision, event]));
    return fields.map((field): Row => ({ ...field, of: key, event: byRevision.get(field.revision ?? 0) }));
  }, [query.data]);
  const isSelected = ({ event }: Row) => event?.revision === Number(change);
  return (
    <div className="with-panel">
      <Loaded query={query} what="the blame">
        {() => <DataTable label="Blame" rows={rows} columns={COLUMNS} empty="It has no fields" isSelected={isSelected} />}
      </Loaded>
      <ChangePanel />
    </div>
  );
}
