/** Counts the tasks that match the list's filter, and then offers actions on exactly those. */

import { type ReactNode, useEffect, useRef, useState } from "react";
import type { TaskReference } from "../../../../index.ts";
import type { FilterFields } from "../../../server/routes/task-filter.ts";
import type { BulkOperation, Matches } from "../../../server/routes/task-matches.ts";
import { type Loose, messageOf, refresh } from "../../api.ts";
import { Action, type Change, formatCount, get, Notice, send } from "../../components/index.ts";
import { describeAffected } from "./affected-tasks.ts";
import { CHECKPOINT_CHOICES } from "./checkpoint-choices.ts";
import { KEEP_STEPS, KEEP_STEPS_AND_CANCEL } from "./keep-steps.ts";
import { plural } from "./parts.tsx";
import { BATCH, inAnyOrder, inBatches } from "./task-batches.ts";
import { MAY_SKIP_CLEANUPS } from "./task-repairs.ts";
import { applyTypedSearch } from "./task-search.tsx";
import { isFinished } from "./task-state.tsx";

type Match = Matches["tasks"][number];
type Stage = Match["stage"];
type Filter = Loose<FilterFields> & { type: string };

interface Operation {
  readonly operation: BulkOperation;
  readonly keepSteps?: boolean;
  readonly keepCheckpoint?: boolean;
  readonly verb: string;
  readonly done: string;
  readonly note: string;
  readonly appliesTo: (stage: Stage) => boolean;
}

const REFUSALS: Partial<Record<BulkOperation, string>> = {
  retry: " or refused the retry",
  cancel: " or refused the cancellation",
};

const OPERATIONS: readonly Operation[] = [
  {
    operation: "retry",
    verb: "Retry",
    done: "Retried",
    note: "They keep their finished steps. A task is skipped if it has a checkpoint, and a child if its parent has moved on.",
    appliesTo: (stage) => stage === "failed",
  },
  {
    operation: "retry",
    keepSteps: true,
    verb: "Keep steps and rerun",
    done: "Retried",
    note: KEEP_STEPS,
    appliesTo: (stage) => stage === "failed",
  },
  ...CHECKPOINT_CHOICES.map(
    ({ keepCheckpoint, label, note }): Operation => ({
      operation: "retry",
      keepCheckpoint,
      verb: `${label}:`,
      done: "Retried",
      note,
      appliesTo: (stage) => stage === "failed",
    }),
  ),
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
  const [status, setStatus] = useState("");
  const [problem, setProblem] = useState<string>();
  const [isBusy, setBusy] = useState(false);
  const isStopped = useRef(false);
  const stop = (): void => {
    isStopped.current = true;
  };
  useEffect(() => stop, []);

  /** Calls `next` for one request after another, while it returns true. */
  const repeat = async (next: () => Promise<boolean>, afterError: string): Promise<void> => {
    isStopped.current = false;
    setMatches([]);
    setProblem(undefined);
    setStatus("");
    setBusy(true);
    try {
      while (await next()) if (isStopped.current) return setStatus((last) => `Stopped. ${last}`);
    } catch (error) {
      setProblem(`${messageOf(error)} (${afterError})`);
    } finally {
      setBusy(false);
    }
  };

  const count = (): Promise<void> => {
    onStart();
    const found = new Map<string, Match>();
    let cursor: string | undefined;
    let examined = 0;
    return repeat(async () => {
      const page = await get("findTasks", { ...filter, cursor });
      for (const task of page.tasks) found.set(task.id, task);
      examined += page.examined;
      cursor = page.cursor ?? undefined;
      setStatus(`Found ${plural(found.size, "task")}${cursor ? ` among the first ${formatCount(examined)}` : ""}.`);
      if (cursor === undefined) setMatches([...found.values()]);
      return cursor !== undefined;
    }, "The count is incomplete.");
  };

  useEffect(() => {
    if (isRequested) void count();
  }, [isRequested]);

  const change = async (
    { operation, done, keepSteps = false, keepCheckpoint }: Operation,
    all: readonly Match[],
  ): Promise<void> => {
    const needsOrder = operation === "remove" ? !all.every(({ state }) => isFinished(state)) : operation !== "wake";
    let batches: Match[][] | undefined = needsOrder ? undefined : inAnyOrder(all);
    let [next, sent, changed] = [0, 0, 0];
    await repeat(async () => {
      if (batches === undefined) {
        setStatus(`${done} 0 of ${plural(all.length, "task")}.`);
        const typed = all.map((task) => ({ ...task, type: filter.type }));
        batches = await inBatches(operation, typed, () => isStopped.current);
        return true;
      }
      const tasks = (batches[next++] ?? []).map(({ id, state, asOf }) => ({ id, state, asOf }));
      changed += await send("changeMatchingTasks", { ...filter, tasks, operation, keepSteps, keepCheckpoint });
      sent += tasks.length;
      const cause = `had changed since the count${REFUSALS[operation] ?? ""}`;
      const skipped = sent > changed ? ` Skipped ${formatCount(sent - changed)} that ${cause}.` : "";
      setStatus(`${done} ${formatCount(changed)} of ${plural(all.length, "task")}.${skipped}`);
      return next < batches.length;
    }, `Up to ${BATCH} more tasks may have been changed. Count again to continue.`);
    refresh();
  };

  return (
    <div className="row table-note">
      <button type="button" onClick={isBusy ? stop : () => request() && void count()}>
        {isBusy ? "Stop" : "Count all matches"}
      </button>
      <span className="muted" aria-live="polite">
        {status} {isBusy && "Working. Keep this page open."}
      </span>
      {OPERATIONS.map((each) => {
        const tasks = matches.filter(({ stage }) => each.appliesTo(stage));
        const label = `${each.verb} ${plural(tasks.length, "task")}`;
        const { operation } = each;
        const isDangerous = operation === "cancel" || operation === "remove";
        const references = (): TaskReference[] => tasks.map(({ id }) => ({ type: filter.type, id }));
        const prepare = async (): Promise<Change<void>> => {
          if (!request()) throw new Error("the filter has changed since the count, so its tasks are counted again");
          return {
            confirm: `${label} of the type "${filter.type}"? ${each.note}`,
            consequences: isDangerous ? () => describeAffected(operation, references()) : undefined,
            run: () => change(each, tasks),
          };
        };
        return tasks.length > 0 && <Action key={each.verb} label={label} danger={isDangerous} prepare={prepare} />;
      })}
      {problem && <Notice tone="bad">{problem}</Notice>}
    </div>
  );
}
