/**
 * A task that was submitted ends once, as done, failed or cancelled, whoever submits it how often, and stays as it ended. Its
 * effect is made with its result, by the attempt whose result it is, and never else. Who is told of its end is told the
 * truth, and nobody begins an attempt after it.
 */
import type { Truth, Violation } from "../../history.ts";
import { EFFECT_PREFIX, type WorkChecker, type WorkHistory } from "../../work/history.ts";
import { violation } from "../describe.ts";
import { runText } from "./describe.ts";
import { putsUnder } from "./library-writes.ts";
import { type RecordPut, type TaskStory, taskStories } from "./task-records.ts";

const NAME = "tasks end once";
type Stories = ReadonlyMap<string, TaskStory>;

export const tasks: WorkChecker = {
  name: NAME,
  source: "client/work/tasks/tasks.ts; docs/internals/work.md",
  check(history, truth) {
    const stories = taskStories(truth);
    return (
      checkRecords(stories) ??
      checkSubmissions(history, stories) ??
      checkEffects(stories, truth) ??
      checkTold(history, stories) ??
      checkRuns(history, stories)
    );
  },
};

function checkRecords(stories: Stories): Violation | null {
  for (const { type, id, records } of stories.values()) {
    const [first, second, third] = records;
    const states = records.map(({ state, revision }) => `${state} at ${revision}`);
    if (first?.state !== "open" || second?.state === "open" || third !== undefined) {
      return violation(NAME, `the task ${id} of ${type} went through ${states.join(", ")}`);
    }
  }
  return null;
}

function checkSubmissions({ submissions }: WorkHistory, stories: Stories): Violation | null {
  for (const { type, id, program, fate, returned } of submissions) {
    if (fate !== "acknowledged" || returned === null) continue;
    const [open] = stories.get(`${type} ${id}`)?.records ?? [];
    if (open !== undefined && open.moment.order < returned.order) continue;
    return violation(NAME, `${program} was told that its task ${id} of ${type} was taken, and it was not`);
  }
  return null;
}

function checkEffects(stories: Stories, truth: Truth): Violation | null {
  const made = new Set<string>();
  for (const { key, value, revision } of putsUnder(truth, EFFECT_PREFIX)) {
    const [type = "", id = ""] = key.slice(EFFECT_PREFIX.length).split("/");
    const end = endOf(stories, type, id);
    if (made.has(key)) return violation(NAME, `${key} was made again at ${revision}`);
    made.add(key);
    if (end?.state === "done" && end.revision === revision && end.run === Number(value)) continue;
    const how = end === undefined ? "has not ended" : `is ${end.state} at ${end.revision}, by run ${end.run}`;
    return violation(NAME, `${key} was made at ${revision} by run ${value}, and its task ${how}`);
  }
  for (const { type, id } of stories.values()) {
    if (endOf(stories, type, id)?.state !== "done" || made.has(`${EFFECT_PREFIX}${type}/${id}`)) continue;
    return violation(NAME, `the task ${id} of ${type} is done without its effect`);
  }
  return null;
}

function checkTold({ ends, cancellations }: WorkHistory, stories: Stories): Violation | null {
  for (const { type, id, program, state, run, at } of ends) {
    const end = endOf(stories, type, id);
    if (end?.state === state && end.run === run && end.moment.order < at.order) continue;
    return violation(
      NAME,
      `${program} was told that the task ${id} is ${state} by run ${run}, it is ${end?.state} by ${end?.run}`,
    );
  }
  for (const { type, id, program, wasOpen, invoked, returned } of cancellations) {
    const end = endOf(stories, type, id);
    const isTrue = wasOpen
      ? end === undefined || end.moment.order > invoked.order
      : end !== undefined && end.moment.order < returned.order;
    if (isTrue) continue;
    return violation(
      NAME,
      `${program} cancelled the task ${id}, and was told that it was ${wasOpen ? "open" : "over"}`,
    );
  }
  return null;
}

function checkRuns({ runs }: WorkHistory, stories: Stories): Violation | null {
  for (const run of runs) {
    const story = stories.get(`${run.type} ${run.id}`);
    if (story === undefined) return violation(NAME, `${runText(run)} is of no task`);
    const end = endOf(stories, run.type, run.id);
    if (end !== undefined && run.fence > end.revision) {
      return violation(NAME, `${runText(run)} began after its end at ${end.revision}`);
    }
  }
  return null;
}

function endOf(stories: Stories, type: string, id: string): RecordPut | undefined {
  return stories.get(`${type} ${id}`)?.records[1];
}
