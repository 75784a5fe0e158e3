/** The progress and the outcome of counting and changing all the tasks that match a filter. */
import { type ReactNode, useRef, useState } from "react";
import { refresh } from "../../api.ts";
import { describeRest, FailureReport, formatCount, type Skip } from "../../components/index.ts";
import { plural } from "./parts.tsx";
import { type BulkChange, changeAll, type Filter, findAll, type Match } from "./task-batches.ts";
import { TaskLink } from "./task-waits.tsx";

export interface BulkWork {
  readonly isBusy: boolean;
  readonly status: string;
  /** Lists the tasks that the last change has skipped. */
  readonly report: ReactNode;
  readonly stop: () => void;
  /** Resolves to undefined if it was stopped. */
  readonly count: (filter: Filter) => Promise<Match[] | undefined>;
  /** Resolves to a summary that starts with `done`, and rejects with it if a task was skipped. */
  readonly change: (done: string, change: BulkChange, tasks: readonly Match[]) => Promise<string>;
}

export function useBulkWork(): BulkWork {
  const [status, setStatus] = useState("");
  const [isBusy, setBusy] = useState(false);
  const [report, setReport] = useState<{ summary: string; failures: readonly Skip<Match>[] }>();
  const isStopped = useRef(false);

  const busyWith = async <T,>(work: () => Promise<T>): Promise<T> => {
    isStopped.current = false;
    setReport(undefined);
    setStatus("");
    setBusy(true);
    return await work().finally(() => setBusy(false));
  };

  const count: BulkWork["count"] = (filter) =>
    busyWith(async () => {
      const tasks = await findAll(filter, (found, examined) => {
        setStatus(
          `Found ${plural(found, "task")}${examined === undefined ? "" : ` among the first ${formatCount(examined)}`}.`,
        );
        return !isStopped.current;
      });
      if (tasks === undefined) setStatus((last) => `Stopped. ${last}`);
      return tasks;
    });

  const change: BulkWork["change"] = (done, wanted, tasks) =>
    busyWith(async () => {
      const progress = (changed = 0): string => `${done} ${formatCount(changed)} of ${plural(tasks.length, "task")}`;
      const outcome = await changeAll(wanted, tasks, (soFar) => {
        setStatus(`${progress(soFar?.changed)}.`);
        return !isStopped.current;
      });
      refresh();
      const { changed, needless, failures } = outcome;
      const stopped = changed + needless + failures.length < tasks.length ? "Stopped. " : "";
      const rest = describeRest(outcome);
      const summary = stopped + (rest === "" ? progress(changed) : `${done} ${plural(changed, "task")}${rest}`);
      setStatus(`${stopped}${progress(changed)}.`);
      if (failures.length === 0) return summary;
      setReport({ summary, failures });
      throw new Error(summary);
    });

  return {
    isBusy,
    status,
    report: report && (
      <FailureReport
        {...report}
        nameOf={(task) => <TaskLink task={task} label={task.id} />}
        onDismiss={() => setReport(undefined)}
      />
    ),
    stop: () => void (isStopped.current = true),
    count,
    change,
  };
}
