/** How task states are shown, and the actions that each state allows. */

import type { ReactNode } from "react";
import type { TaskHolder, TaskStage, TaskState, TaskWait } from "../../../../index.ts";
import type { Repairable } from "../../../../work/operations.ts";
import type { ShownTask } from "../../../server/routes/as-shown.ts";
import { Action, Badge, type Change, get, href, post, Time, type Tone, useMayWrite } from "../../components/index.ts";
import { describeAffected } from "./affected-tasks.ts";
import { choiceFor, DescendantCheckpoints, keepsCheckpoint } from "./checkpoint-choices.tsx";
import { KEEP_STEPS, KEEP_STEPS_AND_CANCEL } from "./keep-steps.ts";
import { abandonment, accepts, canRun, skippedCleanups } from "./task-repairs.ts";
import { mayHaveStepBackoff } from "./task-waits.tsx";

export const STATES: readonly { state: TaskState; label: string; tone: Tone }[] = [
  { state: "running", label: "Running", tone: "info" },
  { state: "waiting", label: "Waiting", tone: "neutral" },
  { state: "blocked", label: "Blocked", tone: "warn" },
  { state: "done", label: "Done", tone: "good" },
  { state: "failed", label: "Failed", tone: "bad" },
  { state: "cancelled", label: "Cancelled", tone: "neutral" },
];

/** The stages of waiting and blocked tasks. Every other stage equals its state. */
export const STAGES: readonly { stage: TaskStage; state: TaskState; label: string }[] = [
  { stage: "ready", state: "waiting", label: "Ready" },
  { stage: "delayed", state: "waiting", label: "Delayed" },
  { stage: "backingOff", state: "waiting", label: "Backing off" },
  { stage: "suspended", state: "waiting", label: "Suspended" },
  { stage: "blockedByKey", state: "blocked", label: "Blocked by key" },
  { stage: "blockedByDependencies", state: "blocked", label: "Blocked by dependencies" },
];

export function stageLabel(stage: TaskStage | undefined): string | undefined {
  return STAGES.find((entry) => entry.stage === stage)?.label;
}

export function WorkerLink({ worker: { host, pid, session } }: { worker: TaskHolder }): ReactNode {
  if (!host) return `session ${session}`;
  return <a href={href("workers", { search: host })}>{`${host}, PID ${pid}`}</a>;
}

export function StateBadge({
  state,
  stage,
}: {
  state: TaskState | "unknown";
  stage?: TaskStage | undefined;
}): ReactNode {
  return (
    <Badge tone={STATES.find((entry) => entry.state === state)?.tone}>
      {stageLabel(stage)?.toLowerCase() ?? state}
    </Badge>
  );
}

/** A pause without an end is stored as a time in a far future. */
export function PauseEnd({ ms }: { ms: number | undefined }): ReactNode {
  return ms !== undefined && ms > Date.UTC(9000) ? "on request" : <Time ms={ms} />;
}

export function isFinished(state: TaskState): boolean {
  return state === "done" || state === "failed" || state === "cancelled";
}

/** What an action's route needs to know of the row or page that offers it. */
export function asShown({ type, id, state, asOf }: ShownTask): ShownTask {
  return { type, id, state, asOf };
}

export function TaskActions({
  task,
  onRemoved,
}: {
  task: ShownTask & Repairable & { stage?: TaskStage | undefined; waitingFor?: readonly TaskWait[] | undefined };
  onRemoved?: () => void;
}): ReactNode {
  // A search lists the tasks of several types.
  if (!useMayWrite("tasks", { type: task.type })) return null;
  const { type, id, state, stage, abandoned, hasCheckpoint } = task;
  const change = (
    operation: "retry" | "remove" | "cancel",
    keepSteps = false,
    keepCheckpoint?: boolean,
  ): Promise<null> => post("changeTask", { ...asShown(task), operation, keepSteps, keepCheckpoint, abandoned });
  const retry = async (keepSteps: boolean): Promise<Change<null>> => {
    const checkpoints = await get("getCheckpoints", { type, id });
    const choice = choiceFor(checkpoints);
    const question = (
      <>
        Run task "{id}" again?{keepSteps && ` ${KEEP_STEPS}`}
        {abandonment(task)}
        <DescendantCheckpoints {...checkpoints} />
      </>
    );
    return {
      confirm: keepSteps || choice !== undefined || abandoned !== undefined ? question : undefined,
      choice,
      run: (chosen) => change("retry", keepSteps, keepsCheckpoint(chosen)),
      done: `Retried ${id}`,
    };
  };
  const lostCheckpoint = hasCheckpoint ? " Its checkpoint is deleted." : "";
  const cancel = (
    <Action
      label="Cancel task"
      danger
      confirm={`Cancel task "${id}"${task.repairs?.hasCleanups ? " and run its cleanup steps" : ""}? A cancelled task cannot be retried.${lostCheckpoint}`}
      consequences={() => describeAffected("cancel", [task])}
      run={() => change("cancel")}
      done={`Requested cancellation of ${id}`}
    />
  );
  if (!isFinished(state))
    return (
      <div className="row">
        {(stage === "delayed" || stage === "backingOff") && (
          <Action
            label="Run now"
            confirm={`End the delay of task "${id}"? Its per-key limits still apply.`}
            run={() => post("runTaskNow", asShown(task))}
            done={`Ended the delay of ${id}`}
          />
        )}
        {mayHaveStepBackoff(task.waitingFor) && (
          <Action
            label="Run steps now"
            confirm={`End the backoff of the steps of task "${id}"? They keep their idempotency keys. Sleeps and timeouts do not change.`}
            run={() => post("runTaskNow", { ...asShown(task), steps: true })}
            done={`Ended the step backoffs of ${id}`}
          />
        )}
        {cancel}
      </div>
    );
  return (
    <div className="row">
      {canRun(task, "retry") && <Action label="Retry" prepare={() => retry(false)} />}
      {canRun(task, "keepSteps") && <Action label="Keep steps and rerun" prepare={() => retry(true)} />}
      {accepts(task, "cancel") && cancel}
      {accepts(task, "cancelKeepingSteps") && (
        <Action
          label="Keep steps and cancel"
          danger
          confirm={`Cancel task "${id}"? ${KEEP_STEPS_AND_CANCEL} A cancelled task cannot be retried.${lostCheckpoint}`}
          consequences={() => describeAffected("cancel", [task])}
          run={() => change("cancel", true)}
          done={`Requested cancellation of ${id}`}
        />
      )}
      <Action
        label="Remove"
        danger
        confirm={`Delete task "${id}" with its input, result and errors?${lostCheckpoint} Its ID can then be submitted again. This cannot be undone.${skippedCleanups([task])}`}
        consequences={() => describeAffected("remove", [task])}
        run={() => change("remove").then(onRemoved)}
        done={`Removed ${id}`}
      />
    </div>
  );
}
