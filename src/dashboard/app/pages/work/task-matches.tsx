/** Counts the tasks that match the list's filter, and then offers actions on exactly those. */

import { type ReactNode, useEffect, useState } from "react";
import type { BulkOperation } from "../../../server/routes/task-matches.ts";
import { messageOf } from "../../api.ts";
import { Action, type Change, Notice } from "../../components/index.ts";
import { describeAffected } from "./affected-tasks.ts";
import { useBulkWork } from "./bulk-work.tsx";
import { CHECKPOINTS_OF_TASKS, keepsCheckpoint } from "./checkpoint-choices.tsx";
import { KEEP_STEPS, KEEP_STEPS_AND_CANCEL } from "./keep-steps.ts";
import { plural } from "./parts.tsx";
import { type Filter, type Match, SKIPS_ABANDONED } from "./task-batches.ts";
import { MAY_SKIP_CLEANUPS } from "./task-repairs.ts";
import { applyTypedSearch } from "./task-search.tsx";

interface Operation {
  readonly operation: BulkOperation;
  readonly keepSteps?: boolean;
  readonly verb: string;
  readonly done: string;
  readonly note: string;
  readonly appliesTo: (stage: Match["stage"]) => boolean;
}

const OPERATIONS: readonly Operation[] = [
  {
    operation: "retry",
    verb: "Retry",
    done: "Retried",
    note: `They keep their finished steps. ${SKIPS_ABANDONED}`,
    appliesTo: (stage) => stage === "failed",
  },
  {
    operation: "retry",
    keepSteps: true,
    verb: "Keep steps and rerun",
    done: "Retried",
    note: `${KEEP_STEPS} ${SKIPS_ABANDONED}`,
    appliesTo: (stage) => stage === "failed",
  },
  {
    operation: "wake",
    verb: "Wake",
    done: "Woke",
    note: "They replay on the deployed code, and no wait ends.",
    appliesTo: (stage) => stage === "suspended",
  },
  {
    operation: "cancel",
    verb: "Cancel",
    done: "Cancelled",
    note: "Running handlers are aborted, and cleanup steps run. A failed task is skipped if steps followed its failure. A cancelled task cannot be retried.",
    appliesTo: (stage) => stage !== "done" && stage !== "cancelled",
  },
  {
    operation: "cancel",
    keepSteps: true,
    verb: "Keep steps and cancel",
    done: "Cancelled",
    note: `${KEEP_STEPS_AND_CANCEL} A cancelled task cannot be retried.`,
    appliesTo: (stage) => stage === "failed",
  },
  {
    operation: "remove",
    verb: "Delete",
    done: "Deleted",
    note: `Unfinished ones are deleted too. ${MAY_SKIP_CLEANUPS} This cannot be undone.`,
    appliesTo: (stage) => stage !== "running",
  },
];

/** Another filter ends the work and discards the count. */
export function TaskMatches({ filter }: { filter: Filter }): ReactNode {
  // A count that applies the search fields changes the filter itself.
  const [requested, setRequested] = useState<string>();
  const key = JSON.stringify(filter);
  const request = (): boolean => {
    const typed = JSON.stringify({ ...filter, ...applyTypedSearch() });
    if (typed !== key) setRequested(typed);
    return typed === key;
  };
  const onStart = (): void => setRequested(undefined);
  return <Count key={key} filter={filter} isRequested={requested === key} request={request} onStart={onStart} />;
}

/** Unmounting it stops its work. */
function Count({
  filter,
  isRequested,
  request,
  onStart,
}: {
  filter: Filter;
  isRequested: boolean;
  /** Returns false if the search fields hold another filter, whose count then starts. */
  request: () => boolean;
  onStart: () => void;
}): ReactNode {
  const [matches, setMatches] = useState<readonly Match[]>([]);
  const [problem, setProblem] = useState<string>();
  const work = useBulkWork();
  useEffect(() => work.stop, []);

  const count = async (): Promise<void> => {
    onStart();
    setMatches([]);
    setProblem(undefined);
    try {
      setMatches((await work.count(filter)) ?? []);
    } catch (error) {
      setProblem(`${messageOf(error)} (The count is incomplete.)`);
    }
  };
  useEffect(() => {
    if (isRequested) void count();
  }, [isRequested]);

  return (
    <>
      <div className="row table-note">
        <button type="button" onClick={work.isBusy ? work.stop : () => request() && void count()}>
          {work.isBusy ? "Stop" : "Count all matches"}
        </button>
        <span className="muted" aria-live="polite">
          {work.status} {work.isBusy && "Working. Keep this page open."}
        </span>
        {OPERATIONS.map(({ operation, keepSteps, verb, done, note, appliesTo }) => {
          const tasks = matches.filter(({ stage }) => appliesTo(stage));
          const label = `${verb} ${plural(tasks.length, "task")}`;
          const isDangerous = operation === "cancel" || operation === "remove";
          const prepare = async (): Promise<Change<string>> => {
            if (!request()) throw new Error("the filter has changed since the count, so its tasks are counted again");
            return {
              confirm: `${label} of the type "${filter.type}"? ${note}`,
              consequences: isDangerous ? () => describeAffected(operation, tasks) : undefined,
              choice: operation === "retry" ? CHECKPOINTS_OF_TASKS : undefined,
              run: (chosen) => {
                setMatches([]);
                return work.change(
                  done,
                  { ...filter, operation, keepSteps, keepCheckpoint: keepsCheckpoint(chosen) },
                  tasks,
                );
              },
              done: (summary) => summary,
            };
          };
          return tasks.length > 0 && <Action key={verb} label={label} danger={isDangerous} prepare={prepare} />;
        })}
        {problem && <Notice tone="bad">{problem}</Notice>}
      </div>
      {work.report && <div className="padded">{work.report}</div>}
    </>
  );
}
