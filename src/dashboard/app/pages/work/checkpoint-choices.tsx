/** What the dialogs of a retry and a rewind say and ask about checkpoints. */
import type { ReactNode } from "react";
import type { Checkpoints } from "../../../../work/operations.ts";
import { type Choice, formatCount } from "../../components/index.ts";
import { TaskLink } from "./task-waits.tsx";

const MAX_LINKS = 10;

const KEEP = {
  value: "keep",
  label: "Continue from checkpoint",
  note: "The work before a checkpoint does not run again, so it must not have been undone.",
};
const DROP = {
  value: "drop",
  label: "Restart without checkpoint",
  note: "The checkpoint is deleted, as are those of failed descendants, and the work before them runs again.",
};

export const CHECKPOINT_OF_TASK: Choice = { legend: "The task has a checkpoint", options: [KEEP, DROP] };

export const CHECKPOINTS_OF_TASKS: Choice = {
  legend: "If a task has a checkpoint",
  options: [{ value: "skip", label: "Skip it", note: "It stays failed." }, KEEP, DROP],
  initial: "skip",
};

/** The choice of a plain retry, which applies to the task and all its descendants. */
export function choiceFor({ hasOwn, descendants }: Checkpoints): Choice | undefined {
  if (descendants.length === 0) return hasOwn ? CHECKPOINT_OF_TASK : undefined;
  return { legend: `For ${hasOwn ? "the task and " : ""}each of these descendants`, options: [KEEP, DROP] };
}

/** Returns the option `keepCheckpoint` of a retry. */
export function keepsCheckpoint(chosen: string | undefined): boolean | undefined {
  return chosen === "keep" || chosen === "drop" ? chosen === "keep" : undefined;
}

/** A paragraph of a question. */
export function DescendantCheckpoints({ descendants, isPartial }: Checkpoints): ReactNode {
  if (descendants.length === 0) return null;
  const more = descendants.length - MAX_LINKS;
  return (
    <>
      {"\n\n"}Failed descendants with a checkpoint:{" "}
      {descendants.slice(0, MAX_LINKS).map((task, at) => (
        <span key={`${task.type} ${task.id}`}>
          {at > 0 && ", "}
          <TaskLink task={task} />
        </span>
      ))}
      {more > 0 && ` and ${formatCount(more)} more`}
      {isPartial && ", and possibly others"}.
    </>
  );
}

/** For a retry from a step and for a rewind, which start every failed descendant again. */
export function RestartedDescendants(checkpoints: Checkpoints): ReactNode {
  if (checkpoints.descendants.length > 0)
    return (
      <>
        <DescendantCheckpoints {...checkpoints} /> Their checkpoints are deleted, and the work before them runs again.
        To continue a descendant from its checkpoint, first retry it on its own page.
      </>
    );
  return (
    checkpoints.isPartial &&
    "\n\nSome descendants are unfinished, or could not be read. One that has failed by then loses its checkpoint."
  );
}
