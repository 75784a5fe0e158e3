/** Defines the routes that list, trigger, pause and delete cron and interval schedules. */

import { createHash } from "node:crypto";
import { OrderedIds } from "../../../client/kv/ordered-ids.ts";
import type { Missed, Overlap, Schedule, TaskReference, When } from "../../../index.ts";
import { required, type Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { describeSchedule } from "../../../work/display.ts";
import { scheduleInput, schedulesToShow } from "../../../work/operations.ts";
import { HttpError } from "../http.ts";
import { type Action, action, type Context, type Guard, type NoInput, type Query, query } from "../route.ts";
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
  /** Changes with the definition and with each pause, but not with a run. */
  readonly digest: string;
};

type ShownSchedule = Pick<ScheduleRow, "name" | "digest">;

const SHOWN: Spec<ShownSchedule> = { name: required(is.text), digest: required(is.text) };

async function readSchedules(context: Context): Promise<ReadonlyMap<string, Schedule>> {
  const listed = await schedulesToShow(context);
  return new Map(listed.map((schedule) => [schedule.name, schedule]));
}

async function rowOf(schedule: Schedule, context: Context): Promise<ScheduleRow> {
  const { key: _, priority: __, ...fields } = schedule;
  const input = previewJson(await scheduleInput(schedule, context));
  const definition = Object.entries({ ...schedule, input, next: null, bounds: { ...schedule.bounds, runs: 0 } });
  const digest = createHash("sha256")
    .update(JSON.stringify(definition.sort(([a], [b]) => (a < b ? -1 : 1))))
    .digest("base64url");
  return { ...fields, ...describeSchedule(schedule), input, digest };
}

export const listSchedules: Query<NameFilter, Rows<ScheduleRow>> = query(NAME_FILTER, async (filter, context) => {
  const schedules = await readSchedules(context);
  return await pageByName(schedules.keys(), filter, (name) => rowOf(schedules.get(name) as Schedule, context));
});

const isAsShown: Guard<ShownSchedule> = async ({ name, digest }, context) => {
  const schedule = (await readSchedules(context)).get(name);
  if (schedule === undefined) throw notFound(name);
  if ((await rowOf(schedule, context)).digest === digest) return undefined;
  return `schedule "${name}" was replaced, paused or resumed since it was shown`;
};

/** The IDs of a schedule's tasks sort by time, so the server's clock makes them. */
export const newRunId: Query<NoInput, string> = query({}, async (_input, { q }) => new OrderedIds(q.store).next());

/** `duplicate` means that an earlier request with this `runId` has submitted the task. */
export const triggerSchedule: Action<ShownSchedule & { runId: string }, TaskReference & { duplicate: boolean }> =
  action(
    { ...SHOWN, runId: required(is.matching(/^[\da-z]{27}$/, "the result of newRunId")) },
    isAsShown,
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

export const setSchedulePaused: Action<ShownSchedule & { paused: boolean }, null> = action(
  { ...SHOWN, paused: required(is.exactBoolean) },
  isAsShown,
  async ({ name, paused }, { q, call }) => {
    if (!(await q.schedules[paused ? "pause" : "resume"](name, call))) throw notFound(name);
    return null;
  },
);

function notFound(name: string): HttpError {
  return new HttpError(404, "NOT_FOUND", `schedule "${name}" was not found: it may have been deleted`);
}

export const deleteSchedule: Action<ShownSchedule, null> = action(SHOWN, isAsShown, async ({ name }, { q, call }) => {
  if (!(await q.schedules.delete(name, call))) throw notFound(name);
  return null;
});
