/** What the dialog of a retry asks about checkpoints. */
import type { Choice } from "../../components/index.ts";

const OPTIONS = [
  {
    value: "keep",
    label: "Continue from checkpoint",
    note: "The work before a checkpoint does not run again, so it must not have been undone.",
  },
  {
    value: "drop",
    label: "Restart without checkpoint",
    note: "The checkpoint is deleted, and the work before it runs again.",
  },
];

export const CHECKPOINT_OF_TASK: Choice = { legend: "The task has a checkpoint", options: OPTIONS };

export const CHECKPOINTS_OF_TASKS: Choice = {
  legend: "If a task has a checkpoint",
  options: [{ value: "skip", label: "Skip it", note: "It stays failed." }, ...OPTIONS],
  initial: "skip",
};

/** Returns the option `keepCheckpoint` of a retry. */
export function keepsCheckpoint(chosen: string | undefined): boolean | undefined {
  return chosen === "keep" || chosen === "drop" ? chosen === "keep" : undefined;
}
