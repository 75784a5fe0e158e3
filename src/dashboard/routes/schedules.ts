/** Defines the routes that list, trigger and delete cron and interval schedules. */
import type { Missed, Schedule, TaskReference, When } from "../../index.ts";
import { required } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { HttpError } from "../http.ts";
import { type Action, action, type Query, query } from "../route.ts";
import { type Payload, previewJson } from "./payload.ts";
import { NAME_FILTER, type NameFilter, pageByName, type Rows } from "./work-lists.ts";

export type ScheduleRow = When & {
  readonly name: string;
  readonly task: string;
  readonly next: number | null;
  readonly missed?: Missed;
  readonly input: Payload | null;
};

export const listSchedules: Query<NameFilter, Rows<ScheduleRow>> = query(NAME_FILTER, async (filter, { q, call }) => {
  const schedules = new Map((await q.schedules.list(call)).map((schedule) => [schedule.name, schedule]));
  return await pageByName(schedules.keys(), filter, (name) => {
    const schedule = schedules.get(name) as Schedule;
    return { ...schedule, input: previewJson(schedule.input) };
  });
});

export const triggerSchedule: Action<{ name: string }, TaskReference> = action(
  { name: required(is.text) },
  async ({ name }, { q, call }) => {
    const task = await q.schedules.trigger(name, call);
    if (task === null)
      throw new HttpError(404, "NOT_FOUND", `schedule "${name}" was not found: it may have been deleted`);
    return { type: task.type, id: task.id };
  },
);

export const deleteSchedule: Action<{ name: string }, boolean> = action(
  { name: required(is.text) },
  ({ name }, { q, call }) => q.schedules.delete(name, call),
);
