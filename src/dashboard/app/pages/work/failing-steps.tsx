/** The steps that have failed in the last hour, for one task type or for all. */
import type { ReactNode } from "react";
import type { ActivityView, FailingStepRow } from "../../../server/routes/activity.ts";
import { Card, type Column, formatCount, href, Table, Time } from "../../components/index.ts";
import { Count, Reason } from "./parts.tsx";

const COLUMNS: readonly Column<FailingStepRow>[] = [
  { header: "Step", cell: ({ name, last }) => name ?? `Other steps, such as ${last.step}` },
  { header: "Failed attempts", numeric: true, cell: ({ failures }) => <Count value={failures} bad /> },
  {
    header: "Latest error",
    wide: true,
    cell: ({ last: { reason } }) =>
      reason === null ? <span className="muted">No longer stored</span> : <Reason text={reason} />,
  },
  {
    header: "Latest task",
    wide: true,
    cell: ({ type, last: { id } }) => (
      <a href={href("tasks", { type, id })}>
        {type} <span className="mono">{id}</span>
      </a>
    ),
  },
  { header: "Last failure", numeric: true, cell: ({ last }) => <Time ms={last.at} /> },
];

export function FailingSteps({ rows, count }: ActivityView["failingSteps"]): ReactNode {
  if (count === 0) return null;
  const note = count > rows.length ? `Last hour, ${rows.length} of ${formatCount(count)} steps` : "Last hour";
  return (
    <Card title="Failing steps" actions={<span className="muted">{note}</span>}>
      <Table
        label="Failing steps"
        rows={rows}
        rowKey={(row) => JSON.stringify([row.type, row.name])}
        columns={COLUMNS}
      />
    </Card>
  );
}
