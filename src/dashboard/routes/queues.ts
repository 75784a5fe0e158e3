/**
 * Defines the routes that report queue depth, and pause and resume queues. None of them depends on the options that the
 * queue was created with.
 */
import { readAvailability } from "../../client/work/handlers/outages/registered-outages.ts";
import type { QueueLength } from "../../index.ts";
import { required } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { type Action, action, type Context, type Query, query } from "../route.ts";
import { PAUSE_CHANGE, type PauseChange, pauseDifference, readPauseRevision, type ShownPause } from "./pauses.ts";
import {
  MAX_COUNT,
  NAME_FILTER,
  type NameFilter,
  pageByName,
  type Rows,
  type WorkerStatus,
  workerStatus,
} from "./work-lists.ts";

export interface QueueRow extends QueueLength, WorkerStatus, ShownPause {
  readonly name: string;
  /** Unacknowledged messages, including delayed ones and those that consumers hold. */
  readonly depth: number;
  /** The fields whose true values may be higher. */
  readonly lowerBounds: readonly ("depth" | "ready" | "grouped" | "delayed")[];
}

export async function queueRow(name: string, context: Context): Promise<QueueRow> {
  const { q, call } = context;
  const queue = q.queue(name);
  const [length, pauseRevision, workers] = await Promise.all([
    queue.boundedLength(MAX_COUNT, call),
    readPauseRevision(queue.layout, context),
    readAvailability({ store: q.store, layout: queue.layout }, call),
  ]);
  const { ready, grouped, delayed, held } = length;
  const depth = ready + grouped + delayed;
  const bounded = (["ready", "grouped", "delayed"] as const).filter((field) => length[field] === MAX_COUNT);
  const lowerBounds = bounded.length === 0 ? [] : (["depth", ...bounded] as const);
  const status = workerStatus(depth - held, pauseRevision > 0, workers, context);
  return { ...length, grouped, name, depth, lowerBounds, pauseRevision, ...status };
}

export const listQueues: Query<NameFilter, Rows<QueueRow>> = query(NAME_FILTER, async (filter, context) =>
  pageByName(await context.q.queueNames(context.call), filter, (name) => queueRow(name, context)),
);

export const getQueue: Query<{ name: string }, QueueRow> = query({ name: required(is.text) }, ({ name }, context) =>
  queueRow(name, context),
);

export const setQueuePaused: Action<{ name: string } & PauseChange, null> = action(
  { name: required(is.text), ...PAUSE_CHANGE },
  (shown, context) => pauseDifference(shown.name, context.q.queue(shown.name).layout, shown, context),
  async ({ name, paused }, { q, call }) => {
    await (paused ? q.queue(name).pause(call) : q.queue(name).resume(call));
    return null;
  },
);
