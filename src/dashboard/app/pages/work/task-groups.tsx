/** The groups of a task, each with a progress bar and links to its members. */
import type { ReactNode } from "react";
import type { TaskGroupStatus } from "../../../../index.ts";
import type { ShownTask } from "../../../server/routes/as-shown.ts";
import { Action, Card, formatCount, href, post, Table } from "../../components/index.ts";
import { describeAffected } from "./affected-tasks.ts";
import { Count } from "./parts.tsx";

const OUTCOMES = [
  { state: "done", label: "Done", tone: "good" },
  { state: "failed", label: "Failed", tone: "bad" },
  { state: "cancelled", label: "Cancelled", tone: "neutral" },
] as const;

export function TaskGroups({ task, groups }: { task: ShownTask; groups: readonly TaskGroupStatus[] }): ReactNode {
  // In any other state, the task's own cancellation does this.
  const hasLeftMembers = task.state === "done" && groups.some(({ unfinished }) => unfinished > 0);
  return (
    <Card title="Groups" actions={hasLeftMembers && <CancelMembers task={task} />}>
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

function CancelMembers({ task }: { task: ShownTask }): ReactNode {
  return (
    <Action
      label="Cancel members"
      danger
      confirm={`Cancel what task "${task.id}" has left unfinished? The task itself stays done.`}
      consequences={() => describeAffected("cancelDescendants", [task])}
      run={() => post("cancelDescendants", task)}
      done={`Requested cancellation of the members of ${task.id}`}
    />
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
