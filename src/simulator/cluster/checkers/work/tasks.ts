/**
 * Checks that a task ends at most once (done, failed or cancelled) regardless of how often it is submitted.
 * Only `cancel()` changes it afterwards, from failed to cancelled. Its effect is written only in the transaction that
 * stores its result, by the attempt that produced the result. The outcomes reported to clients are correct, and no
 * attempt starts after the task has ended.
 */
import type { ReferenceHistory, Violation } from "../../history.ts";
import { EFFECT_PREFIX, type WorkChecker, type WorkHistory } from "../../work/history.ts";
import { violation } from "../describe.ts";
import { runText } from "./describe.ts";
import { putsUnder } from "./library-writes.ts";
import { type RecordPut, type TaskHistory, taskHistories } from "./task-records.ts";

const NAME = "tasks end once";
const ENDED_ONCE = /^open( done| failed| cancelled)?$/;
/** `cancel()` reopens a failed task together with the request. */
const CANCELLED_AFTER_FAILURE = /^open failed open( cancelled)?$/;
type TaskHistories = ReadonlyMap<string, TaskHistory>;

export const tasks: WorkChecker = {
  name: NAME,
  source: "work/tasks/tasks.ts; docs/internals/work.md",
  check(history, reference) {
    const histories = taskHistories(reference);
    return (
      checkRecords(history, histories) ??
      checkSubmissions(history, histories) ??
      checkEffects(histories, reference) ??
      checkReportedOutcomes(history, histories) ??
      checkRuns(history, histories)
    );
  },
};

function checkRecords({ cancellations }: WorkHistory, histories: TaskHistories): Violation | null {
  for (const { type, id, records } of histories.values()) {
    const reopenedAt = records[2]?.timestamp.order ?? 0;
    const isCancelled = cancellations.some(
      (call) => call.type === type && call.id === id && call.invoked.order < reopenedAt,
    );
    if ((isCancelled ? CANCELLED_AFTER_FAILURE : ENDED_ONCE).test(records.map(({ state }) => state).join(" ")))
      continue;
    const states = records.map(({ state, revision }) => `${state} at ${revision}`);
    return violation(NAME, `the task ${id} of ${type} went through ${states.join(", ")}`);
  }
  return null;
}

function checkSubmissions({ submissions }: WorkHistory, histories: TaskHistories): Violation | null {
  for (const { type, id, program, outcome, returned } of submissions) {
    if (outcome !== "acknowledged" || returned === null) continue;
    const [open] = histories.get(`${type} ${id}`)?.records ?? [];
    if (open !== undefined && open.timestamp.order < returned.order) continue;
    return violation(
      NAME,
      `the submission of task ${id} of ${type} by ${program} was acknowledged before it was stored`,
    );
  }
  return null;
}

function checkEffects(histories: TaskHistories, reference: ReferenceHistory): Violation | null {
  const written = new Set<string>();
  for (const { key, value, revision } of putsUnder(reference, EFFECT_PREFIX)) {
    const [type = "", id = ""] = key.slice(EFFECT_PREFIX.length).split("/");
    const end = endOf(histories, type, id);
    if (written.has(key)) return violation(NAME, `${key} was written again at ${revision}`);
    written.add(key);
    if (end?.state === "done" && end.revision === revision && end.run === Number(value)) continue;
    const status = end === undefined ? "has not ended" : `is ${end.state} at ${end.revision}, by run ${end.run}`;
    return violation(NAME, `${key} was written at ${revision} by run ${value}, but its task ${status}`);
  }
  for (const { type, id } of histories.values()) {
    if (endOf(histories, type, id)?.state !== "done" || written.has(`${EFFECT_PREFIX}${type}/${id}`)) continue;
    return violation(NAME, `the task ${id} of ${type} is done without its effect`);
  }
  return null;
}

function checkReportedOutcomes({ ends, cancellations }: WorkHistory, histories: TaskHistories): Violation | null {
  for (const { type, id, program, state, run, at } of ends) {
    const end = endOf(histories, type, id);
    const records = histories.get(`${type} ${id}`)?.records ?? [];
    if (records.some((each) => each.state === state && each.run === run && each.timestamp.order < at.order)) continue;
    return violation(
      NAME,
      `${program} saw task ${id} as ${state} by run ${run}, but it is ${end?.state} by ${end?.run}`,
    );
  }
  for (const { type, id, program, invoked, response } of cancellations) {
    if (response === null) continue;
    const [end, last] = [endOf(histories, type, id), histories.get(`${type} ${id}`)?.records.at(-1)];
    const isCorrect = response.isAccepted
      ? last === undefined || last.state === "open" || last.timestamp.order > invoked.order
      : end !== undefined && end.timestamp.order < response.at.order;
    if (isCorrect) continue;
    return violation(
      NAME,
      `${program} cancelled the task ${id}, which was reported as ${response.isAccepted ? "open" : "finished"}`,
    );
  }
  return null;
}

function checkRuns({ runs }: WorkHistory, histories: TaskHistories): Violation | null {
  for (const run of runs) {
    const taskHistory = histories.get(`${run.type} ${run.id}`);
    if (taskHistory === undefined) return violation(NAME, `${runText(run)} belongs to no task`);
    const end = endOf(histories, run.type, run.id);
    if (end !== undefined && run.fence > end.revision) {
      return violation(NAME, `${runText(run)} started after its task ended at ${end.revision}`);
    }
  }
  return null;
}

function endOf(histories: TaskHistories, type: string, id: string): RecordPut | undefined {
  return histories.get(`${type} ${id}`)?.records[1];
}
