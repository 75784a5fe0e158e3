/** Hands planned submissions to the type's queue: alone, in bulk, jointly, or in a transaction. No other file does. */

import type { CallOptions } from "../../../client/connection/store.ts";
import { type OperationContext, tryOnceIfZeroTimeout } from "../../../client/context/operation-context.ts";
import { encodeWith } from "../../../client/kv/codec.ts";
import type { Staging } from "../../../client/kv/staging.ts";
import { clusterContext } from "../../../client/session/cluster-context.ts";
import type { BulkMessage } from "../../queue/send/bulk-send.ts";
import type { JointOps } from "../../queue/send/joint-send.ts";
import type { Sent } from "../../queue/send/sender.ts";
import type { ExtraOps, MessageLocation } from "../../queue/store/new-message.ts";
import { rejectDebounceInTransaction } from "../../storage/debounce.ts";
import { absentTask } from "../format/stage.ts";
import type { Job } from "../format/task/record.ts";
import type { DirectWait } from "../store/direct-waits.ts";
import type { SubmitOptions } from "../store/options/options.ts";
import { JOB } from "../store/task-codec.ts";
import type { Receipt, Submitting } from "../store/type-context.ts";
import { sendOptions, taskWrites } from "./plan.ts";
import { stagedQueueTimeout } from "./queue-timeouts.ts";
import type { Target } from "./submission.ts";

export type Planned = readonly [job: Job, options: SubmitOptions, submitting: Submitting];

/** A submission with `debounce` or `unique`. Its write depends on a read, and `ctx` covers all attempts. */
export interface KeyedSubmission<Option extends "debounce" | "unique"> extends Target {
  readonly job: Job;
  readonly options: SubmitOptions & Required<Pick<SubmitOptions, Option>>;
  readonly receipt: Receipt | undefined;
  readonly ctx: OperationContext;
}

/** Writes the message and the open record. Returns false if a comparison failed. */
export async function commitAlone(
  target: Target,
  job: Job,
  options: SubmitOptions,
  submitting: Submitting,
): Promise<boolean> {
  const { typeContext, queue } = target;
  const { directWaits } = typeContext.state.completions;
  let wait: DirectWait | undefined;
  let isNew = false;
  const writes = (location: MessageLocation): ExtraOps => {
    if (job.parent === undefined) wait ??= directWaits.expect(job.id, location.messageId);
    const ops = taskWrites(typeContext, job, options, location, submitting);
    const direct = wait;
    return direct === undefined ? ops : { ...ops, onWritten: (revision) => void (direct.submittedAt = revision) };
  };
  try {
    const limits = sendOptions(typeContext, job, options, submitting);
    using ctx = clusterContext(typeContext.store, tryOnceIfZeroTimeout(limits));
    isNew = !(await queue.sendWith(ctx, job, limits, writes)).duplicate;
    return isNew;
  } finally {
    if (wait !== undefined) directWaits.onSubmitted(wait, isNew);
  }
}

/** Like `commitAlone`, for one attempt of a keyed submission. */
export async function commitKeyed(
  { typeContext, queue, receipt, ctx }: Omit<KeyedSubmission<never>, "options">,
  ...[job, options, submitting]: Planned
): Promise<boolean> {
  const relayed = receipt && { isInputStored: true, sentAt: receipt.submittedAt };
  const limits = sendOptions(typeContext, job, options, { ...submitting, ...relayed });
  const writes = (at: MessageLocation): ExtraOps => taskWrites(typeContext, job, options, at, submitting);
  return !(await queue.sendWith(ctx, job, limits, writes)).duplicate;
}

/** Like concurrent calls of `commitAlone`. */
export function commitBulk(target: Target, tasks: readonly Planned[], call: CallOptions): Promise<boolean[]> {
  return target.queue.sendBulk(
    tasks.map((each) => messageOf(target, ...each)),
    call,
  );
}

/** Writes as many of the first tasks as fit in one transaction, whatever `maxLength` is; see `Sender.sendTogether`. */
export function commitJointly(target: Target, tasks: readonly Planned[], extraOps: JointOps): Promise<number> {
  return target.queue.sendTogether(
    tasks.values().map((each) => messageOf(target, ...each)),
    extraOps,
  );
}

/** Adds a task's writes to a transaction. */
export function stage({ typeContext, queue }: Target, job: Job, options: SubmitOptions, to: Staging): Promise<Sent> {
  rejectDebounceInTransaction(options);
  const { id, queueMs, delayMs = 0 } = options;
  // The transaction itself checks `uniqueKey`. A generated ID is unique, so it needs no check and no lock.
  const uniqueKey = id === undefined ? null : typeContext.keys.record(id);
  const submitting = { task: absentTask(typeContext, job.id, false), extraOps: { success: [] } };
  const limits = sendOptions(typeContext, job, options, { isInputStored: to.isCommitted });
  const writes = (at: MessageLocation): ExtraOps => taskWrites(typeContext, job, options, at, submitting);
  const puts = queueMs === undefined ? [] : [stagedQueueTimeout(typeContext, job.id, delayMs + queueMs)];
  return queue.stage(to, job, limits, writes, { uniqueKey, puts });
}

function messageOf({ typeContext }: Target, job: Job, options: SubmitOptions, submitting: Submitting): BulkMessage {
  const extraOps = (at: MessageLocation): ExtraOps => taskWrites(typeContext, job, options, at, submitting);
  return { payload: encodeWith(JOB, job), options: sendOptions(typeContext, job, options, submitting), extraOps };
}
