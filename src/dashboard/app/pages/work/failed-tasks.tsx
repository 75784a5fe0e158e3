/** The actions on all failed tasks that match the search. Each counts them first, and changes only those. */
import type { ReactNode } from "react";
import { Action, type Change, Notice, quoted } from "../../components/index.ts";
import { describeAffected } from "./affected-tasks.ts";
import type { BulkWork } from "./bulk-work.tsx";
import { CHECKPOINTS_OF_TASKS, keepsCheckpoint } from "./checkpoint-choices.tsx";
import { KEEP_STEPS } from "./keep-steps.ts";
import { plural } from "./parts.tsx";
import { SKIPS_ABANDONED } from "./task-batches.ts";
import { MAY_SKIP_CLEANUPS } from "./task-repairs.ts";
import { applyTypedSearch, hasFields } from "./task-search.tsx";

async function countFailed(type: string, work: BulkWork) {
  const { prefix, ...fields } = applyTypedSearch();
  const filter = { type, state: "failed", prefix, ...fields } as const;
  const tasks = await work.count(filter);
  if (tasks === undefined) throw new Error("the count was stopped, and nothing was changed");
  const withPrefix = prefix === undefined ? "" : ` whose ID starts with ${quoted(prefix)}`;
  const scope = `of the type ${quoted(type)}${withPrefix}${hasFields(fields) ? ", within the filter" : ""}`;
  if (tasks.length === 0) throw new Error(`there is no failed task ${scope}`);
  return { filter, tasks, description: `${plural(tasks.length, "failed task")} ${scope}` };
}

export function FailedTaskActions({ type, work }: { type: string; work: BulkWork }): ReactNode {
  const retry = async (keepSteps: boolean): Promise<Change<string>> => {
    const { filter, tasks, description } = await countFailed(type, work);
    const note = keepSteps ? KEEP_STEPS : "Those that refuse a plain retry stay failed.";
    return {
      confirm: `Run ${description} again? ${note} ${SKIPS_ABANDONED}`,
      choice: CHECKPOINTS_OF_TASKS,
      run: (chosen) =>
        work.change(
          "Retried",
          { ...filter, operation: "retry", keepSteps, keepCheckpoint: keepsCheckpoint(chosen) },
          tasks,
        ),
      done: (summary) => summary,
    };
  };
  const remove = async (): Promise<Change<string>> => {
    const { filter, tasks, description } = await countFailed(type, work);
    return {
      confirm: `Delete ${description}? ${MAY_SKIP_CLEANUPS} This cannot be undone.`,
      consequences: () => describeAffected("remove", tasks),
      run: () => work.change("Removed", { ...filter, operation: "remove" }, tasks),
      done: (summary) => summary,
    };
  };
  const whenIdle = (prepare: () => Promise<Change<string>>) => (): Promise<Change<string>> =>
    work.isBusy ? Promise.reject(new Error("another action is in progress: wait for it, or stop it")) : prepare();
  return (
    <>
      <Action label="Retry all failed" primary prepare={whenIdle(() => retry(false))} />
      <Action label="Keep steps and rerun all" prepare={whenIdle(() => retry(true))} />
      <Action label="Remove all failed" danger prepare={whenIdle(remove)} />
    </>
  );
}

export function FailedTaskProgress({ work: { isBusy, status, report, stop } }: { work: BulkWork }): ReactNode {
  if (!isBusy) return report;
  return (
    <Notice>
      {status} Working. Keep this page open.{" "}
      <button type="button" onClick={stop}>
        Stop
      </button>
    </Notice>
  );
}
