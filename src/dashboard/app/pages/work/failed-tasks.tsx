/** The actions on all failed tasks that match the search. Each counts them first, and changes only those. */
import type { ReactNode } from "react";
import { Action, type Change, formatCount, get, post, quoted } from "../../components/index.ts";
import { describeAffected } from "./affected-tasks.ts";
import { CHECKPOINT_CHOICES } from "./checkpoint-choices.ts";
import { KEEP_STEPS } from "./keep-steps.ts";
import { plural } from "./parts.tsx";
import { MAY_SKIP_CLEANUPS } from "./task-repairs.ts";
import { applyTypedSearch, hasFields } from "./task-search.tsx";

async function countFailed(type: string) {
  const { prefix, ...fields } = applyTypedSearch();
  const { count, asOf } = await get("countFailedTasks", { type, prefix, ...fields });
  const withPrefix = prefix === undefined ? "" : ` whose ID starts with ${quoted(prefix)}`;
  const scope = `of the type ${quoted(type)}${withPrefix}${hasFields(fields) ? ", within the filter" : ""}`;
  if (count === 0) throw new Error(`there is no failed task ${scope}`);
  return {
    input: { type, prefix, ...fields, asOf },
    count,
    tasks: `${plural(count, "failed task")} ${scope}`,
    describe: (changed: number) => `${plural(changed, "task")}${changed < count ? ` of ${formatCount(count)}` : ""}`,
  };
}

function describeSkipped(count: number): string {
  return count > 0 ? `. Skipped ${formatCount(count)} that had changed, refused the retry or had a checkpoint.` : "";
}

export function FailedTaskActions({ type }: { type: string }): ReactNode {
  const retry = async (keepSteps: boolean, choice?: (typeof CHECKPOINT_CHOICES)[number]): Promise<Change<number>> => {
    const { input, count, tasks, describe } = await countFailed(type);
    return {
      confirm: `Run ${tasks} again? ${keepSteps ? KEEP_STEPS : (choice?.note ?? "Those that refuse a plain retry stay failed.")} Children whose parents have moved on are skipped.`,
      run: () => post("retryFailedTasks", { ...input, keepSteps, keepCheckpoint: choice?.keepCheckpoint }),
      done: (changed) => `Retried ${describe(changed)}${describeSkipped(count - changed)}`,
    };
  };
  const remove = async (): Promise<Change<number>> => {
    const { input, tasks, describe } = await countFailed(type);
    const { asOf: _, ...filter } = input;
    const first = await get("findTasks", { ...filter, state: "failed" });
    const references = first.tasks.map(({ id }) => ({ type, id }));
    return {
      confirm: `Delete ${tasks}? ${MAY_SKIP_CLEANUPS} This cannot be undone.`,
      consequences: () => describeAffected("remove", references, first.cursor === null),
      run: () => post("removeFailedTasks", input),
      done: (changed) => `Removed ${describe(changed)}`,
    };
  };
  return (
    <>
      <Action label="Retry all failed" primary prepare={() => retry(false)} />
      <Action label="Keep steps and rerun all" prepare={() => retry(true)} />
      {CHECKPOINT_CHOICES.map((choice) => (
        <Action key={choice.label} label={choice.labelFor("all")} prepare={() => retry(false, choice)} />
      ))}
      <Action label="Remove all failed" danger prepare={remove} />
    </>
  );
}
