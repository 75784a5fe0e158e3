/** The table of tasks, and the actions on its selected rows. */

import type { ReactNode } from "react";
import type { TaskRow, TaskRows } from "../../../server/routes/tasks.ts";
import {
  Badge,
  formatDuration,
  formatName,
  href,
  oneByOne,
  type RowAction,
  SelectableTable,
  type Selection,
  send,
  Time,
} from "../../components/index.ts";
import { describeAffected } from "./affected-tasks.ts";
import { CHECKPOINTS_OF_TASKS, keepsCheckpoint } from "./checkpoint-choices.tsx";
import { KEEP_STEPS, KEEP_STEPS_AND_CANCEL } from "./keep-steps.ts";
import { OneLine, plural, Reason } from "./parts.tsx";
import { changeAll, SKIPS_ABANDONED } from "./task-batches.ts";
import { LabelLinks } from "./task-labels.tsx";
import { accepts, skippedCleanups } from "./task-repairs.ts";
import { asShown, isFinished, PauseEnd, StateBadge, TaskActions, WorkerLink } from "./task-state.tsx";
import { attemptsOf, hasStepBackoff, mayHaveStepBackoff, summarizeWaits } from "./task-waits.tsx";

export type ListedTask = TaskRows["tasks"][number];

function retryAction(label: string, keepSteps: boolean): RowAction<ListedTask> {
  return {
    label,
    appliesTo: (task) => accepts(task, "retry") || (keepSteps && accepts(task, "keepSteps")),
    confirm: (count, tasks) => {
      const abandoned = tasks.some((task) => task.abandoned !== undefined) ? ` ${SKIPS_ABANDONED}` : "";
      return `Run ${plural(count, "task")} again?${keepSteps ? ` ${KEEP_STEPS}` : ""}${abandoned}`;
    },
    choice: (tasks) => (tasks.some(({ hasCheckpoint }) => hasCheckpoint) ? CHECKPOINTS_OF_TASKS : undefined),
    done: (count) => `Retried ${plural(count, "task")}`,
    run: (tasks, chosen) =>
      changeAll({ operation: "retry", keepSteps, keepCheckpoint: keepsCheckpoint(chosen) }, tasks),
  };
}

const ACTIONS: readonly RowAction<ListedTask>[] = [
  retryAction("Retry selected", false),
  retryAction("Keep steps of selected and rerun", true),
  {
    label: "Run selected",
    appliesTo: ({ stage }) => stage === "delayed" || stage === "backingOff",
    confirm: (count) => `End the delay of ${plural(count, "task")}? Per-key limits still apply.`,
    done: (count) => `Ended the delay of ${plural(count, "task")}`,
    run: oneByOne((task) => send("runTaskNow", asShown(task))),
  },
  {
    label: "Run steps of selected",
    appliesTo: ({ waitingFor }) => mayHaveStepBackoff(waitingFor),
    confirm: (count) => `End the step backoffs of ${plural(count, "task")}? The steps keep their idempotency keys.`,
    done: (count) => `Ended the step backoffs of ${plural(count, "task")}`,
    run: oneByOne((task) => send("runTaskNow", { ...asShown(task), steps: true })),
  },
  {
    label: "Cancel selected",
    danger: true,
    appliesTo: (task) => !isFinished(task.state) || accepts(task, "cancel"),
    confirm: (count) => `Cancel ${plural(count, "task")}? Cleanup steps run. A cancelled task cannot be retried.`,
    consequences: (tasks) => describeAffected("cancel", tasks),
    done: (count) => `Requested cancellation of ${plural(count, "task")}`,
    run: (tasks) => changeAll({ operation: "cancel" }, tasks),
  },
  {
    label: "Keep steps of selected and cancel",
    danger: true,
    appliesTo: (task) => accepts(task, "cancelKeepingSteps"),
    confirm: (count) => `Cancel ${plural(count, "task")}? ${KEEP_STEPS_AND_CANCEL} A cancelled task cannot be retried.`,
    consequences: (tasks) => describeAffected("cancel", tasks),
    done: (count) => `Requested cancellation of ${plural(count, "task")}`,
    run: (tasks) => changeAll({ operation: "cancel", keepSteps: true }, tasks),
  },
  {
    label: "Remove selected",
    danger: true,
    appliesTo: ({ state }) => isFinished(state),
    confirm: (count, tasks) =>
      `Delete ${plural(count, "task")} with input, result and errors? This cannot be undone.${skippedCleanups(tasks)}`,
    consequences: (tasks) => describeAffected("remove", tasks),
    done: (count) => `Removed ${plural(count, "task")}`,
    run: (tasks) => changeAll({ operation: "remove" }, tasks),
  },
];

export function TaskTable({
  showsType,
  tasks,
  selection,
  empty,
}: {
  showsType?: boolean;
  tasks: readonly ListedTask[];
  selection: Selection<ListedTask>;
  empty: ReactNode;
}): ReactNode {
  return (
    <SelectableTable
      label="Tasks"
      rows={tasks}
      selection={selection}
      rowKey={({ type, id }) => JSON.stringify([type, id])}
      rowName={({ type, id }) => (showsType ? `${type} ${id}` : id)}
      actions={ACTIONS}
      empty={empty}
      columns={[
        {
          header: "Task",
          cell: ({ type, id, key, labels, input, reason, postponed, obstacle }) => (
            <div className="task-cell">
              <a className="mono" href={href("tasks", { type, id })}>
                {formatName(id)}
              </a>
              {showsType && <a href={href("tasks", { type })}>{type}</a>}
              {key !== undefined && <OneLine text={`key ${formatName(key)}`} />}
              {labels && <LabelLinks labels={labels} />}
              {input !== null && <OneLine text={input} />}
              {postponed && <Reason text={`Postponed (${postponed.code}): ${postponed.message}`} bad />}
              {reason !== undefined && <Reason text={reason} bad />}
              {obstacle && <Reason text={`Retry is not offered: ${obstacle.reason}.`} />}
            </div>
          ),
        },
        { header: "State", cell: (task) => <State task={task} /> },
        { header: "Submitted", numeric: true, cell: (task) => <Time ms={task.submittedAt} /> },
        {
          header: "Finished",
          numeric: true,
          cell: (task) => task.finishedAt !== undefined && <Time ms={task.finishedAt} />,
        },
        { header: "Duration", numeric: true, cell: (task) => <Duration task={task} /> },
        { header: "Attempts", numeric: true, cell: attemptsOf },
        { header: "Actions", cell: (task) => <TaskActions task={task} /> },
      ]}
    />
  );
}

function State({ task: { state, stage, dueAt = 0, waitingFor, worker, pausedUntil } }: { task: TaskRow }): ReactNode {
  return (
    <>
      {pausedUntil === undefined ? (
        <StateBadge state={state} stage={stage} />
      ) : (
        <>
          <Badge tone="warn">paused</Badge>
          <div className="muted one-line">
            <small>
              key resumes <PauseEnd ms={pausedUntil} />
            </small>
          </div>
        </>
      )}
      {hasStepBackoff(waitingFor) && (
        <div>
          <Badge tone="warn">step backing off</Badge>
        </div>
      )}
      {worker && (
        <div className="muted">
          <small>
            <WorkerLink worker={worker} />
          </small>
        </div>
      )}
      {worker?.startedAt !== undefined && (
        <div className="muted one-line">
          <small>
            started <Time ms={worker.startedAt} />
          </small>
        </div>
      )}
      {waitingFor && (
        <div className="muted one-line wait-summary" title={summarizeWaits(waitingFor)}>
          <small>{summarizeWaits(waitingFor)}</small>
        </div>
      )}
      {dueAt > Date.now() && (
        <div className="muted one-line">
          <small>
            due <Time ms={dueAt} />
          </small>
        </div>
      )}
    </>
  );
}

/** From submission to the end. A task that was cancelled while it waited for a retry did not run until then. */
function Duration({ task: { state, submittedAt, startedAt, finishedAt } }: { task: TaskRow }): ReactNode {
  if (submittedAt === undefined || finishedAt === undefined) return null;
  return (
    <>
      {formatDuration(Math.max(0, finishedAt - submittedAt))}
      {state !== "cancelled" && startedAt !== undefined && (
        <div className="muted">
          <small>last run {formatDuration(Math.max(0, finishedAt - startedAt))}</small>
        </div>
      )}
    </>
  );
}
