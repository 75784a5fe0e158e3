/** The groups of a task, each with a progress bar and links to its members. */
import type { ReactNode } from "react";
import type { TaskGroupStatus } from "../../../../index.ts";
import { Card, formatCount, href, Table } from "../../components/index.ts";
import { Count } from "./parts.tsx";

const OUTCOMES = [
  { state: "done", label: "Done", tone: "good" },
  { state: "failed", label: "Failed", tone: "bad" },
  { state: "cancelled", label: "Cancelled", tone: "neutral" },
] as const;

export function TaskGroups({ groups }: { groups: readonly TaskGroupStatus[] }): ReactNode {
  return (
    <Card title="Groups">
      <Table
        label="Groups"
        rows={groups}
        rowKey={({ name }) => name}
        columns={[
          {
            header: "Name",
            cell: ({ name, type, prefix }) => (
              <a href={href("tasks", { type, prefix })} title={`Its members, of the type ${type}`}>
                <bdi>{name}</bdi>
              </a>
            ),
          },
          { header: "Progress", wide: true, cell: (group) => <Progress group={group} /> },
          { header: "Unfinished", numeric: true, cell: ({ unfinished }) => <Count value={unfinished} /> },
          ...OUTCOMES.map(({ state, label }) => ({
            header: label,
            numeric: true,
            cell: (group: TaskGroupStatus) => <Members group={group} state={state} />,
          })),
        ]}
      />
    </Card>
  );
}

function Progress({ group }: { group: TaskGroupStatus }): ReactNode {
  const { name, total, unfinished } = group;
  if (total === 0) return <span className="muted">No members</span>;
  const ended = total - unfinished;
  return (
    <>
      <div
        className="state-bar group-bar"
        role="progressbar"
        aria-label={name}
        aria-valuenow={ended}
        aria-valuemax={total}
      >
        {OUTCOMES.map(
          ({ state, tone }) =>
            group[state] > 0 && (
              <span key={state} data-tone={tone} style={{ width: `${(100 * group[state]) / total}%` }} />
            ),
        )}
      </div>
      <span className="muted">
        {formatCount(ended)} of {formatCount(total)} finished ({Math.floor((100 * ended) / total)}%)
      </span>
    </>
  );
}

function Members({ group, state }: { group: TaskGroupStatus; state: (typeof OUTCOMES)[number]["state"] }): ReactNode {
  const { type, prefix, [state]: count } = group;
  if (count === 0) return <Count value={0} />;
  return (
    <a href={href("tasks", { type, prefix, state })} aria-label={`${count} ${state}`}>
      <Count value={count} bad={state === "failed"} />
    </a>
  );
}
