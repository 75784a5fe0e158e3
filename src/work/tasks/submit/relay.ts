/**
 * Makes a submission with `debounce` or `unique` from an SQL transaction, whose writes cannot depend on the store. As for
 * `tx.send` (`../sending-tasks.ts`), the transaction submits a relay: a task of the type `<type>/tx.submit`, which the workers
 * of `<type>` run in the order of its key. The real submission also writes the relay's checkpoint, under its claim, and so
 * takes effect exactly once.
 */

import { parseStoredText, storedText } from "../../../client/codec/serialize.ts";
import { hasCode } from "../../../client/context/operation-context.ts";
import { snooze } from "../../../client/context/snooze.ts";
import { comparison } from "../../../client/kv/requests.ts";
import type { Staging } from "../../../client/kv/staging.ts";
import { period } from "../../../shared/arguments/times.ts";
import type { Job, TaskReference } from "../format/task/record.ts";
import { type RelayedSubmission, receiptOp, relayKeyFor, submittingTypeOf } from "../format/task/sending-task.ts";
import { INTERNAL_CONCURRENCY, type InternalRun, type InternalType, warnOfRetries } from "../store/internal-type.ts";
import type { SubmitOptions } from "../store/options/options.ts";
import { StoredInput } from "../store/task-codec.ts";
import type { Receipt, TaskTypeContext } from "../store/type-context.ts";

/** The input of a relay. */
export interface RelayInput {
  /** The text of the stored input, as its type has encoded and encrypted it. It is empty for `undefined`. */
  readonly value: string;
  readonly options: SubmitOptions;
  /** When the `delayMs` of the call ends, in Unix milliseconds. */
  readonly dueMs?: number;
}

/** A transaction that can submit relays. */
export interface RelayStaging extends Staging {
  readonly relay?: (prepare: () => Promise<Relay>) => Promise<TaskReference>;
}

export interface Relay {
  readonly input: RelayInput;
  readonly options: SubmitOptions;
}

type Submit = (input: StoredInput, options: SubmitOptions, receipt: Receipt) => Promise<RelayedSubmission>;

const CALL = "tx.submit";
const SUBMIT_TIMEOUT_MS = 10_000;
const REPORTED_MS = 60_000;
/** This many relays wait for capacity in their slots. The other slots stay free for submissions that need none. */
const MAX_WAITING = INTERNAL_CONCURRENCY / 2;
const MIN_SNOOZE_MS = 1_000;
const MAX_SNOOZE_MS = 30_000;

/** Whether a submission in an SQL transaction needs a relay. The options need not be valid. */
export function needsRelay(options: SubmitOptions | undefined): boolean {
  return Boolean(options?.debounce) || Boolean(options?.unique);
}

/**
 * @param checked valid options, with the `delayMs` of any `runAt`
 * @throws QuorateError `INVALID_ARGUMENT`, `ENCRYPTION_KEY_MISSING`
 */
export async function relayOf(target: TaskTypeContext, job: Job, checked: SubmitOptions): Promise<Relay> {
  const { signal, timeoutMs, delayMs = 0, runAt, after, ...rest } = checked;
  const { debounce, queueMs } = rest;
  if (queueMs !== undefined)
    period(Math.max(delayMs, debounce?.windowMs ?? 0) + queueMs, CALL, "queueMs plus the delay");
  const options: SubmitOptions = {
    ...rest,
    ...(job.attempts !== undefined && { attempts: job.attempts }),
    ...(delayMs > 0 && runAt && { runAt }),
    ...(after && { after: after.map(({ type, id }) => ({ type, id })) }),
  };
  if (target.codec.cipher.encryption === undefined) await target.settings.verifyStagedPlaintext();
  // An open SQL transaction must not wait for another connection.
  void target.checkSecrets();
  const dueMs = delayMs > 0 && runAt === undefined ? target.store.clock.wallClock() + delayMs : undefined;
  return {
    input: {
      value: job.input === undefined ? "" : storedText(job.input),
      options,
      ...(dueMs !== undefined && { dueMs }),
    },
    options: {
      key: relayKeyFor(options),
      ...(job.labels && { labels: job.labels }),
      ...(signal && { signal }),
      ...(timeoutMs !== undefined && { timeoutMs }),
    },
  };
}

export function relayTypeOf(submit: Submit): InternalType<RelayInput> {
  let waiting = 0;
  const submitOrWait: Submit = async (input, { signal, ...options }, receipt) => {
    // Without a signal and a timeout, a submission to a full type fails at once.
    if (waiting >= MAX_WAITING) return await submit(input, options, receipt);
    waiting++;
    try {
      return await submit(input, { ...options, ...(signal && { signal }), timeoutMs: SUBMIT_TIMEOUT_MS }, receipt);
    } finally {
      waiting--;
    }
  };
  return {
    kind: "submitting",
    call: CALL,
    nameOf: submittingTypeOf,
    outcomeIn: (checkpoint) => (checkpoint === "submitting" ? undefined : (checkpoint ?? undefined)),
    isValid: (input) => typeof input?.value === "string" && needsRelay(input.options),
    perform: (input, run) => relay(submitOrWait, input, run),
  };
}

async function relay(submit: Submit, input: RelayInput, run: InternalRun): Promise<RelayedSubmission> {
  const { own: relays, task } = run;
  const compare = [
    run.claim(),
    // `cancelAll` does not wait until this worker learns of the request.
    comparison(relays.keys.cancellation(task.id), { createRevision: 0 }),
  ];
  const receipt: Receipt = {
    relayId: task.id,
    submittedAt: task.info().submittedAt,
    writesOf: (outcome) => ({ compare, success: [receiptOp(relays.keys, task.id, outcome)] }),
  };
  const stored = new StoredInput(input.value === "" ? undefined : parseStoredText(input.value));
  const { clock } = relays.store;
  const delay = input.dueMs !== undefined && { delayMs: Math.max(0, Math.ceil(input.dueMs - clock.wallClock())) };
  const options = { ...input.options, ...delay, signal: task.signal };
  try {
    const { id, duplicate } = await submit(stored, options, receipt);
    return { id, duplicate };
  } catch (error) {
    const ageMs = clock.wallClock() - receipt.submittedAt;
    if (ageMs >= REPORTED_MS && !task.signal.aborted && !hasCode(error, "INVALID_ARGUMENT")) {
      const problem = `${CALL}: a submission is retried without limit, and later ones of its key wait for it`;
      warnOfRetries(run, problem, error, relays.type);
    }
    if (!hasCode(error, "QUEUE_FULL")) throw error;
    // Quick retries of many relays would delay the others. Spread out, they refill the slots that wait.
    const longestMs = Math.min(MAX_SNOOZE_MS, Math.max(MIN_SNOOZE_MS, ageMs / 2));
    return snooze(Math.ceil(longestMs * (1 - relays.store.random.uint32() / 2 ** 33)));
  }
}
