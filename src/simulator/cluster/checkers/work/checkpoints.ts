/**
 * Checks that the checkpoints of a task only advance, that each is written by the attempt that holds the task, and that
 * a new attempt starts from the latest one. Writes under a task's guard must also come from the holder.
 */
import type { ReferenceHistory, Violation } from "../../history.ts";
import { GUARDED_PREFIX, type TaskRun, type WorkChecker, type WorkHistory } from "../../work/history.ts";
import { violation } from "../describe.ts";
import { runText } from "./describe.ts";
import { Claims, type Put, putsUnder } from "./library-writes.ts";
import { type TaskHistory, taskHistories } from "./task-records.ts";

const NAME = "checkpoints never go back";
const CHECKPOINT = /^task\/([^/]+)\/\/h\/(.*)$/;

interface Checkpoint extends Put {
  readonly name: string;
  readonly step: number;
  readonly run: number;
}

export const checkpoints: WorkChecker = {
  name: NAME,
  source: "work/tasks/worker/attempt/attempt.ts; Temporal, activity heartbeats",
  check(history, reference) {
    const stored = checkpointsIn(reference);
    return checkSteps(stored) ?? checkHolders(history, reference, stored) ?? checkResumption(history, stored);
  },
};

function checkpointsIn(reference: ReferenceHistory): Checkpoint[] {
  return putsUnder(reference, "task/").flatMap((put) => {
    const [, type = "", part = ""] = CHECKPOINT.exec(put.key) ?? [];
    if (type === "") return [];
    const { step, run } = JSON.parse(put.value) as { readonly step: number; readonly run: number };
    return [{ ...put, name: `${type} ${decodeURIComponent(part)}`, step, run }];
  });
}

function checkSteps(stored: readonly Checkpoint[]): Violation | null {
  const last = new Map<string, Checkpoint>();
  for (const checkpoint of stored) {
    const before = last.get(checkpoint.name);
    if (before !== undefined && checkpoint.step <= before.step) {
      const earlier = `${before.step} of run ${before.run} at ${before.revision}`;
      return violation(
        NAME,
        `${checkpoint.name} has checkpoint ${checkpoint.step} of run ${checkpoint.run} at ${checkpoint.revision}, after ${earlier}`,
      );
    }
    last.set(checkpoint.name, checkpoint);
  }
  return null;
}

function checkHolders(
  { runs }: WorkHistory,
  reference: ReferenceHistory,
  stored: readonly Checkpoint[],
): Violation | null {
  const histories = taskHistories(reference);
  const claims = new Map(
    [...new Set(runs.map(({ type }) => type))].map((type) => [type, new Claims(reference, `task/${type}//`)]),
  );
  const guarded = putsUnder(reference, GUARDED_PREFIX).filter(({ key }) =>
    runs.some(({ type }) => key.startsWith(`${GUARDED_PREFIX}${type}/`)),
  );
  for (const { key, revision, run: index } of [
    ...stored,
    ...guarded.map((put) => ({ ...put, run: Number(put.value) })),
  ]) {
    const run = runs[index];
    if (run === undefined) return violation(NAME, `${key} was written at ${revision} by an unknown run`);
    const problem =
      claims.get(run.type)?.checkWrite({ token: messageIdOf(histories, run), key: null, fence: run.fence }, revision) ??
      null;
    if (problem !== null) return violation(NAME, `${key} was written at ${revision} by ${runText(run)}: ${problem}`);
  }
  return null;
}

function messageIdOf(histories: ReadonlyMap<string, TaskHistory>, { type, id }: TaskRun): string {
  return histories.get(`${type} ${id}`)?.records[0]?.token ?? "";
}

function checkResumption({ runs }: WorkHistory, stored: readonly Checkpoint[]): Violation | null {
  for (const run of runs) {
    const earlier = runs.filter(({ type, id, index }) => type === run.type && id === run.id && index < run.index);
    // A client whose clock was frozen can start a run after it has lost its claim. The writes of that run are fenced.
    const known = earlier
      .filter(({ fence }) => fence <= run.fence)
      .flatMap((other) => other.checkpoints)
      .filter(
        ({ outcome, returned }) => outcome === "acknowledged" && returned !== null && returned.order < run.began.order,
      );
    const latest = Math.max(0, ...known.map(({ step }) => step));
    if (run.from < latest)
      return violation(
        NAME,
        `${runText(run)} started from checkpoint ${run.from}, but checkpoint ${latest} was already stored`,
      );
    const wasStored = stored.some(
      ({ name, step, timestamp }) =>
        name === `${run.type} ${run.id}` && step === run.from && timestamp.order < run.began.order,
    );
    if (run.from > 0 && !wasStored)
      return violation(NAME, `${runText(run)} started from checkpoint ${run.from}, which was never stored`);
  }
  return null;
}
