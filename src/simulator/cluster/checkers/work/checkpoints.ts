/**
 * Checkpoints never go back: those of a task say more and more, each is written by who has the task, and an attempt is given
 * the last one. The same for what is written under the guard of a task.
 */
import type { Truth, Violation } from "../../history.ts";
import { GUARDED_PREFIX, type TaskRun, type WorkChecker, type WorkHistory } from "../../work/history.ts";
import { violation } from "../describe.ts";
import { runText } from "./describe.ts";
import { Claims, type Put, putsUnder } from "./library-writes.ts";
import { type TaskStory, taskStories } from "./task-records.ts";

const NAME = "checkpoints never go back";
const CHECKPOINT = /^task\/([^/]+)\/\/h\/(.*)$/;

interface Checkpoint extends Put {
  readonly name: string;
  readonly step: number;
  readonly run: number;
}

export const checkpoints: WorkChecker = {
  name: NAME,
  source: "client/work/tasks/attempt.ts; Temporal, activity heartbeats",
  check(history, truth) {
    const kept = checkpointsIn(truth);
    return checkSteps(kept) ?? checkHolders(history, truth, kept) ?? checkGiven(history, kept);
  },
};

function checkpointsIn(truth: Truth): Checkpoint[] {
  return putsUnder(truth, "task/").flatMap((put) => {
    const [, type = "", part = ""] = CHECKPOINT.exec(put.key) ?? [];
    if (type === "") return [];
    const { step, run } = JSON.parse(put.value) as { readonly step: number; readonly run: number };
    return [{ ...put, name: `${type} ${decodeURIComponent(part)}`, step, run }];
  });
}

function checkSteps(kept: readonly Checkpoint[]): Violation | null {
  const last = new Map<string, Checkpoint>();
  for (const one of kept) {
    const before = last.get(one.name);
    if (before !== undefined && one.step <= before.step) {
      const earlier = `${before.step} of run ${before.run} at ${before.revision}`;
      return violation(
        NAME,
        `${one.name} has checkpoint ${one.step} of run ${one.run} at ${one.revision}, after ${earlier}`,
      );
    }
    last.set(one.name, one);
  }
  return null;
}

function checkHolders({ runs }: WorkHistory, truth: Truth, kept: readonly Checkpoint[]): Violation | null {
  const stories = taskStories(truth);
  const claims = new Map(
    [...new Set(runs.map(({ type }) => type))].map((type) => [type, new Claims(truth, `task/${type}//`)]),
  );
  const guarded = putsUnder(truth, GUARDED_PREFIX).filter(({ key }) =>
    runs.some(({ type }) => key.startsWith(`${GUARDED_PREFIX}${type}/`)),
  );
  for (const { key, revision, run: index } of [
    ...kept,
    ...guarded.map((put) => ({ ...put, run: Number(put.value) })),
  ]) {
    const run = runs[index];
    if (run === undefined) return violation(NAME, `${key} was written at ${revision} by nobody`);
    const fault =
      claims.get(run.type)?.faultOf({ token: tokenOf(stories, run), key: null, fence: run.fence }, revision) ?? null;
    if (fault !== null) return violation(NAME, `${key} was written at ${revision} by ${runText(run)}: ${fault}`);
  }
  return null;
}

function tokenOf(stories: ReadonlyMap<string, TaskStory>, { type, id }: TaskRun): string {
  return stories.get(`${type} ${id}`)?.records[0]?.token ?? "";
}

function checkGiven({ runs }: WorkHistory, kept: readonly Checkpoint[]): Violation | null {
  for (const run of runs) {
    const earlier = runs.filter(({ type, id, index }) => type === run.type && id === run.id && index < run.index);
    const known = earlier
      .flatMap((other) => other.checkpoints)
      .filter(({ fate, returned }) => fate === "acknowledged" && returned !== null && returned.order < run.began.order);
    const least = Math.max(0, ...known.map(({ step }) => step));
    if (run.from < least)
      return violation(NAME, `${runText(run)} began from checkpoint ${run.from}, and ${least} was kept before`);
    const wasKept = kept.some(
      ({ name, step, moment }) =>
        name === `${run.type} ${run.id}` && step === run.from && moment.order < run.began.order,
    );
    if (run.from > 0 && !wasKept)
      return violation(NAME, `${runText(run)} began from checkpoint ${run.from}, which nobody kept`);
  }
  return null;
}
