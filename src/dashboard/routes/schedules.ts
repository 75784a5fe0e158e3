/** Defines the routes that list, trigger, pause and delete cron and interval schedules. */
import { OrderedIds } from "../../client/kv/ordered-ids.ts";
import { isPaused, submitOptionsOf } from "../../client/work/schedules/stored-schedule.ts";
import { ciphertextOf, isUndecoded } from "../../client/work/tasks/store/value-envelope.ts";
import type { Missed, Overlap, Schedule, TaskReference, When } from "../../index.ts";
import { required } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { tasksToShow } from "../encryption.ts";
import { HttpError } from "../http.ts";
import { type Action, action, type NoInput, type Query, query } from "../route.ts";
import { type Payload, previewJson } from "./payload.ts";
import { NAME_FILTER, type NameFilter, pageByName, type Rows } from "./work-lists.ts";

export type ScheduleRow = When & {
  readonly name: string;
  readonly task: string;
  readonly next: number | null;
  readonly paused: boolean;
  readonly missed?: Missed;
  readonly overlap?: Overlap;
  readonly bounds?: Schedule["bounds"];
  readonly key?: string;
  readonly priority?: number;
  readonly input: Payload | null;
};

export const listSchedules: Query<NameFilter, Rows<ScheduleRow>> = query(NAME_FILTER, async (filter, context) => {
  const tasks = tasksToShow(context);
  const listed = await context.q.schedules.listWith((type) => tasks.type(type), context.call);
  const schedules = new Map(listed.map((schedule) => [schedule.name, schedule]));
  return await pageByName(schedules.keys(), filter, async (name) => {
    const schedule = schedules.get(name) as Schedule;
    const { key: _, priority: __, ...fields } = schedule;
    const isEncrypted = isUndecoded(schedule.input) && ciphertextOf(schedule.input) !== undefined;
    const input = isEncrypted ? await tasks.type(schedule.task).codec.inspect(schedule.input) : schedule.input;
    return { ...fields, ...submitOptionsOf(schedule), paused: isPaused(schedule), input: previewJson(input) };
  });
});

/** The IDs of a schedule's tasks sort by time, so the server's clock makes them. */
export const newRunId: Query<NoInput, string> = query({}, async (_input, { q }) => new OrderedIds(q.store).next());

/** `duplicate` means that an earlier request with this `runId` has submitted the task. */
export const triggerSchedule: Action<{ name: string; runId: string }, TaskReference & { duplicate: boolean }> = action(
  { name: required(is.text), runId: required(is.matching(/^[\da-z]{27}$/, "the result of newRunId")) },
  async ({ name, runId }, { q, call }) => {
    const task = await q.schedules.triggerAs(name, runId, call);
    if (task === null) throw notFound(name);
    if (!task.id.endsWith(runId))
      throw new HttpError(
        409,
        "FAILED_PRECONDITION",
        `schedule "${name}" skips overlapping runs, and task "${task.id}" is unfinished: wait for it or cancel it`,
      );
    return { type: task.type, id: task.id, duplicate: task.duplicate };
  },
);

export const setSchedulePaused: Action<{ name: string; paused: boolean }, null> = action(
  { name: required(is.text), paused: required(is.exactBoolean) },
  async ({ name, paused }, { q, call }) => {
    if (!(await q.schedules[paused ? "pause" : "resume"](name, call))) throw notFound(name);
    return null;
  },
);

function notFound(name: string): HttpError {
  return new HttpError(404, "NOT_FOUND", `schedule "${name}" was not found: it may have been deleted`);
}

export const deleteSchedule: Action<{ name: string }, null> = action(
  { name: required(is.text) },
  async ({ name }, { q, call }) => {
    if (!(await q.schedules.delete(name, call))) throw notFound(name);
    return null;
  },
);
