/** The action that retries a failed task from one of its steps. */
import type { ReactNode } from "react";
import type { ShownAbandonment, ShownTask } from "../../../server/routes/as-shown.ts";
import type { StepRow } from "../../../server/routes/task-steps.ts";
import { Action, type Change, get, post } from "../../components/index.ts";
import { CHECKPOINT_OF_TASK, keepsCheckpoint, RestartedDescendants } from "./checkpoint-choices.tsx";
import { abandonment } from "./task-repairs.ts";

export function RetryFrom({
  task,
  step: { kind, name, occurrence, state },
}: {
  task: ShownTask & ShownAbandonment;
  step: StepRow;
}): ReactNode {
  const from = { kind, name, occurrence };
  const prepare = async (): Promise<Change<null>> => {
    const checkpoints = await get("getCheckpointsFrom", { type: task.type, id: task.id, ...from });
    return {
      confirm: (
        <>
          Retry from the {kind} "<bdi>{name}</bdi>"{occurrence > 1 && ` #${occurrence}`}?{" "}
          {state === "failed"
            ? "It runs again, and keeps its idempotency key. The later steps"
            : "It and the later steps"}{" "}
          lose their results and run again with new idempotency keys, so their side effects happen again.
          {abandonment(task)}
          <RestartedDescendants {...checkpoints} />
        </>
      ),
      choice: checkpoints.hasOwn ? CHECKPOINT_OF_TASK : undefined,
      run: (chosen) => post("retryTaskFrom", { ...task, ...from, keepCheckpoint: keepsCheckpoint(chosen) }),
      done: `Retried ${task.id}`,
    };
  };
  return <Action label="Retry from here" prepare={prepare} />;
}
