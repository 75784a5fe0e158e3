/** Defines the routes that rewind a task, preview that, and wake it. */

import type { TaskRewindOptions, TaskRewindResult } from "../../../index.ts";
import { required, type Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { dryRunResult } from "../../../work/inputs.ts";
import { readAbandonment, revisionOfType, tasksToShow } from "../../../work/operations.ts";
import { type Action, action, type Context, type Guard, type Query, query } from "../route.ts";
import {
  ABANDONMENT,
  AS_OF,
  type AsOf,
  isAbandonmentShown,
  isSameTask,
  requireDone,
  type ShownAbandonment,
  type ShownTask,
  taskHasNotRun,
} from "./as-shown.ts";
import { SHOWN_TASK, STEP, type StepReference } from "./task-steps.ts";

interface Rewind extends StepReference {
  readonly messages: "keep" | "discard";
  readonly sleeps?: "restart" | "keep";
  readonly includeFailed?: boolean;
  readonly rewindId: string;
}

/** What the dialog has shown. */
export interface RewindPreview extends AsOf, ShownAbandonment {
  readonly expected: TaskRewindResult;
  /** How many other rewinds the task has had. After one, it can be back at the same steps. */
  readonly rewinds: number;
}

const REWIND: Spec<Rewind> = {
  ...STEP,
  messages: required(is.oneOf("keep", "discard")),
  sleeps: is.oneOf("restart", "keep"),
  includeFailed: is.exactBoolean,
  rewindId: required(is.nonEmptyText),
};

function rewind(
  { type, id, kind, name, occurrence, messages, sleeps = "restart", includeFailed = false, rewindId }: Rewind,
  { q, call }: Context,
  mode: Pick<TaskRewindOptions, "dryRun" | "expected">,
): Promise<TaskRewindResult> {
  const [handle, from] = [q.tasks.type(type).handle(id), { kind, name, occurrence }];
  return handle.rewind({ ...call, from, messages, sleeps, includeFailed, id: rewindId, ...mode });
}

async function countOtherRewinds({ type, id, rewindId }: Rewind, context: Context): Promise<number> {
  const { rewinds = [] } = await tasksToShow(context)
    .type(type)
    .handle(id)
    .status({ ...context.call, details: true });
  return rewinds.filter((each) => each.id !== rewindId).length;
}

export const previewRewind: Query<Rewind, RewindPreview> = query(REWIND, async (input, context) => ({
  asOf: await revisionOfType(input.type, context),
  rewinds: await countOtherRewinds(input, context),
  abandoned: await readAbandonment(input, context),
  expected: await rewind(input, context, { dryRun: true }),
}));

/** The library compares the steps, messages and children in its write. */
const isNotRewound: Guard<Rewind & RewindPreview> = async (shown, context) =>
  (await countOtherRewinds(shown, context)) > shown.rewinds
    ? `task "${shown.id}" was rewound since it was shown`
    : ((await isSameTask(shown, context)) ?? (await isAbandonmentShown(shown, context)));

/** With `includesLater`, the rewind also affects what the task has done since the preview. */
export const rewindTask: Action<Rewind & RewindPreview & { includesLater?: boolean }, TaskRewindResult> = action(
  {
    ...REWIND,
    ...AS_OF,
    ...ABANDONMENT,
    expected: required(dryRunResult),
    rewinds: required(is.integer(0)),
    includesLater: is.exactBoolean,
  },
  isNotRewound,
  (input, context) => rewind(input, context, input.includesLater ? {} : { expected: input.expected }),
);

export const wakeTask: Action<ShownTask, null> = action(SHOWN_TASK, taskHasNotRun, async (task, { q, call }) =>
  requireDone(task, await q.tasks.type(task.type).handle(task.id).wake(call), ", or is not suspended"),
);
