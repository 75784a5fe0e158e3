/** How task states are shown, and the actions that each state allows. */
import type { ReactNode } from "react";
import type { TaskState, TaskSummary } from "../../../src/index.ts";
import { Action, Badge, post, type Tone } from "../../components/index.ts";

export const STATES: readonly { state: TaskState; label: string; tone: Tone }[] = [
  { state: "running", label: "Running", tone: "info" },
  { state: "waiting", label: "Waiting", tone: "neutral" },
  { state: "blocked", label: "Blocked", tone: "warn" },
  { state: "done", label: "Done", tone: "good" },
  { state: "failed", label: "Failed", tone: "bad" },
  { state: "cancelled", label: "Cancelled", tone: "neutral" },
];

export function StateBadge({ state }: { state: TaskState | "unknown" }): ReactNode {
  return <Badge tone={STATES.find((entry) => entry.state === state)?.tone}>{state}</Badge>;
}

export function isFinished(state: TaskState): boolean {
  return state === "done" || state === "failed" || state === "cancelled";
}

export function TaskActions({
  task: { type, id, state },
  onRemoved,
}: {
  task: TaskSummary;
  onRemoved?: () => void;
}): ReactNode {
  const change = async (operation: "retry" | "remove" | "cancel"): Promise<void> => {
    if (!(await post("changeTask", { type, id, operation }))) throw new Error(`task "${id}" is no longer ${state}`);
  };
  if (!isFinished(state))
    return (
      <Action
        label="Cancel task"
        danger
        confirm={`Cancel task "${id}"? A cancelled task cannot be retried.`}
        run={() => change("cancel")}
        done={`Requested cancellation of ${id}`}
      />
    );
  return (
    <div className="row">
      {state === "failed" && <Action label="Retry" run={() => change("retry")} done={`Retried ${id}`} />}
      <Action
        label="Remove"
        danger
        confirm={`Delete task "${id}" with its input, result and errors? Its ID can then be submitted again. This cannot be undone.`}
        run={() => change("remove").then(onRemoved)}
        done={`Removed ${id}`}
      />
    </div>
  );
}
