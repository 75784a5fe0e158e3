/**
 * Defines the routes that report queue depth, and pause and resume queues. None of them depends on the options that the
 * queue was created with.
 */

import { required } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { type QueueRow, queueRow } from "../../../work/operations.ts";
import { type Action, action, type Query, query } from "../route.ts";
import { PAUSE_CHANGE, type PauseChange, pauseDifference } from "./pauses.ts";
import { NAME_FILTER, type NameFilter, pageByName, type Rows } from "./work-lists.ts";

export type { QueueRow };

export const listQueues: Query<NameFilter, Rows<QueueRow>> = query(NAME_FILTER, async (filter, context) =>
  pageByName(await context.q.queueNames(context.call), filter, (name) => queueRow(name, context)),
);

export const getQueue: Query<{ name: string }, QueueRow> = query({ name: required(is.text) }, ({ name }, context) =>
  queueRow(name, context),
);

export const setQueuePaused: Action<{ name: string } & PauseChange, null> = action(
  { name: required(is.text), ...PAUSE_CHANGE },
  (shown, context) => pauseDifference("queue", shown.name, shown, context),
  async ({ name, paused }, { q, call }) => {
    await (paused ? q.queue(name).pause(call) : q.queue(name).resume(call));
    return null;
  },
);
