/** A handle to a saga, usable from any process that knows the saga's ID. */

import { Backoff } from "../../client/connection/backoff.ts";
import { isResponseLost } from "../../client/connection/no-space.ts";
import type { CallOptions, Store } from "../../client/connection/store.ts";
import { isRetryable, OperationContext, tryOnceIfZeroTimeout } from "../../client/context/operation-context.ts";
import { listAndWatch } from "../../client/kv/list-and-watch.ts";
import { comparison, getOp, isAbsent, putOp, rangeAt } from "../../client/kv/requests.ts";
import { clusterContext } from "../../client/session/cluster-context.ts";
import { checkOptions, type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { byteStringOfText } from "../../shared/wire/byte-string.ts";
import type { ByteString, TxnRequest, TxnResult } from "../../shared/wire/kv.ts";
import { sagaCompensated, sagaStuck, sagaUnknown } from "./errors.ts";
import { stepsToUndo } from "./mismatch.ts";
import { SagaOutputs } from "./outputs.ts";
import {
  decodeRecord,
  encodeRecord,
  type SagaAudit,
  type SagaEvent,
  type SagaKeySet,
  type SagaKeys,
  type SagaRecord,
  type SagaState,
  type StepRecord,
} from "./record.ts";
import type { Run } from "./run.ts";
import { checkPeriodically, type InspectedSaga, UnmatchedSagas } from "./unmatched.ts";

/** The current status of a saga. */
export interface SagaStatus<Outputs> {
  readonly id: string;
  readonly state: SagaState;
  /** Why the saga is compensating, compensated or stuck; otherwise null. */
  readonly reason: string | null;
  /**
   * Set if the saga is stuck only because no running definition has its steps. It resumes when one starts.
   *
   * After `cancel()`, any one of the changed definitions that are running compensates it, in the saga's own order. A
   * saga that ends without a definition is retained for a week. A user who may not read `saga/<type>//d/` sees only
   * the stored state.
   */
  readonly unmatched?: true;
  /** Whether a process currently owns the saga. */
  readonly owned: boolean;
  /** Start time in Unix milliseconds. */
  readonly startedAt: number;
  readonly endedAt: number | null;
  /** Records of the steps that have started, by step name. */
  readonly steps: Readonly<Record<string, StepRecord>>;
  /** Outputs of the completed steps, by step name. Reading a part that was not stored throws `RESULT_NOT_STORED`. */
  readonly outputs: Partial<Outputs>;
  /** Audit log of operator actions. */
  readonly audit: readonly SagaAudit[];
}

/** Options of `SagaHandle.cancel`. */
export interface CancelSagaOptions extends CallOptions {
  /** A human-readable reason, included in the error that `result()` throws. */
  readonly reason?: string;
}

const CANCEL: Spec<CancelSagaOptions> = { ...is.CALL, reason: is.remark };

/** How long `result` waits for this process's own run. It then watches the store, in case another process has taken over. */
const LOCAL_WAIT_MS = 250;
const ENDS: ReadonlySet<SagaState> = new Set(["done", "compensated", "stuck"]);

/** Awaits, inspects or cancels a saga started by any process. */
export class SagaHandle<Outputs> {
  readonly id: string;
  /** True if a saga with this ID already existed. */
  readonly duplicate: boolean;
  readonly #store: Store;
  readonly #keySet: SagaKeySet;
  readonly #sagas: UnmatchedSagas;
  readonly #localRun: (() => Run | undefined) | undefined;

  /** @internal Created by `SagaType`. */
  constructor(store: Store, keys: SagaKeys, id: string, duplicate: boolean, localRun?: () => Run | undefined) {
    this.id = id;
    this.duplicate = duplicate;
    this.#store = store;
    this.#keySet = keys.of(id);
    this.#sagas = new UnmatchedSagas(store, keys);
    this.#localRun = localRun;
  }

  /**
   * Waits for the saga to finish and returns its outputs by step name. While no running definition
   * matches the saga, it warns and keeps waiting. Reading a part of an output that was not stored throws
   * `RESULT_NOT_STORED`.
   * @throws QuorateError `SAGA_COMPENSATED`, `SAGA_STUCK`, `SAGA_UNKNOWN`
   */
  async result(options?: CallOptions): Promise<Outputs> {
    options = checkOptions("saga.result", options, is.CALL);
    using ctx = new OperationContext(this.#store.clock, tryOnceIfZeroTimeout(options));
    const { record: key } = this.#keySet;
    const run = ctx.isNonBlocking ? undefined : this.#localRun?.();
    const final = run === undefined ? null : await this.#awaitRun(run, ctx);
    // The copy is what other processes read, and shares no object with the steps or with other callers.
    if (final !== null) return await this.#resultOf(decodeRecord(key, encodeRecord(final)), ctx);
    const waiting = new AbortController();
    using _checks = { [Symbol.dispose]: () => waiting.abort() };
    const { signal } = waiting;
    let shape = "";
    checkPeriodically(this.#store, signal, () => this.#sagas.warnIfUnmatched(this.id, shape, { signal }));
    for await (const { kvs } of listAndWatch(this.#store, { key, rangeEnd: "" }, { signal: ctx.signal })) {
      const kv = kvs.get(key);
      if (kv === undefined) throw sagaUnknown(this.id);
      const record = decodeRecord(key, kv.value);
      shape = record.shape;
      if (ENDS.has(record.state)) return await this.#resultOf(record, ctx);
      ctx.beforeBlocking();
    }
    ctx.throwIfDone();
    throw sagaUnknown(this.id);
  }

  /** Waits briefly for the run to store the saga's end, which saves a read and a watch. */
  async #awaitRun(run: Run, ctx: OperationContext): Promise<SagaRecord | null> {
    const { promise: waited, resolve } = Promise.withResolvers<void>();
    const timer = this.#store.clock.after(LOCAL_WAIT_MS, resolve, true);
    await ctx.race(Promise.race([run.ended, waited])).finally(() => timer.cancel());
    return run.finalRecord;
  }

  async #resultOf(record: SagaRecord, ctx: OperationContext): Promise<Outputs> {
    if (record.state === "compensated") throw sagaCompensated(this.id, record.reason ?? "");
    if (record.state === "stuck") throw sagaStuck(this.id, record.reason ?? "");
    return (await this.#outputs().loadFor(record, ctx.callOptions())).byStep(record) as Outputs;
  }

  /**
   * Returns the saga's current status.
   * @throws QuorateError `SAGA_UNKNOWN`
   */
  async status(options?: CallOptions): Promise<SagaStatus<Outputs>> {
    options = checkOptions("saga.status", options, is.READ);
    const saga = await this.#sagas.inspect(this.id, options);
    return statusOf(this.id, saga, await this.#outputs().loadFor(saga.record, options));
  }

  /** @internal Like `status`, but can always be converted to JSON: see `printableStatus`. */
  async printableStatus(withChunks: boolean, options: CallOptions = {}): Promise<SagaStatus<Outputs>> {
    const saga = await this.#sagas.inspect(this.id, options);
    const outputs = withChunks ? await this.#outputs().loadFor(saga.record, options) : this.#outputs();
    return printableStatus(this.id, saga, outputs);
  }

  #outputs(): SagaOutputs {
    return new SagaOutputs(this.#store, this.#keySet);
  }

  /**
   * Returns the latest 200 events, oldest first.
   * @throws QuorateError `SAGA_UNKNOWN`
   */
  async history(options?: CallOptions): Promise<readonly SagaEvent[]> {
    options = checkOptions("saga.history", options, is.READ);
    return (await this.#sagas.read(this.id, options)).record.events;
  }

  /**
   * Requests cancellation: the running step's signal is aborted, and the saga is compensated. `result()` settles when
   * compensation has finished. Safe to call repeatedly. A saga that no running definition matches is compensated by
   * step name, and becomes stuck at a compensation that is missing.
   * @returns false if the saga is past its pivot, stuck at a failed step, finished, or was resumed by an operator's `retry` or `skip`
   * @throws QuorateError `SAGA_UNKNOWN`
   */
  async cancel(given: CancelSagaOptions = {}): Promise<boolean> {
    const { reason = "it was cancelled", ...options } = checkOptions("saga.cancel", given, CANCEL);
    const { active, forward, cancel, record } = this.#keySet;
    const put = putOp(cancel, byteStringOfText(reason));
    // If the saga is cancelled more than once, keep the first reason.
    const inner: TxnRequest = { compare: [isAbsent(cancel)], success: [put], failure: [] };
    const cancelIfExists = (key: ByteString): Promise<TxnResult> =>
      txnWithRetries(this.#store, options, {
        compare: [comparison(key, { createRevision: 0 }, "!=")],
        success: [{ type: "txn", request: inner }],
        failure: [getOp(record, { keysOnly: true })],
      });
    const { succeeded, responses } = await cancelIfExists(active);
    if (!succeeded) {
      if (rangeAt(responses, 0).kvs.length === 0) throw sagaUnknown(this.id);
      // A compensation that an operator has resumed also needs a cancellation before another definition continues it.
      const saga = await this.#sagas.inspect(this.id, options);
      if (saga.unmatched === null || !saga.record.undoing || !(await cancelIfExists(forward)).succeeded) return false;
    }
    // The cancellation is stored. If this fails, the saga's status asks for another call.
    await this.#endIfNothingToUndo(options).catch(() => undefined);
    return true;
  }

  async #endIfNothingToUndo(options: CallOptions): Promise<void> {
    const { owned, record } = await this.#sagas.read(this.id, options);
    if (owned || stepsToUndo(record).length > 0) return;
    const saga = await this.#sagas.inspect(this.id, options, 0);
    if (saga.unmatched === null) return;
    const write = await this.#sagas.update(this.id, saga, saga.record, options);
    await txnWithRetries(this.#store, options, { ...write, failure: [] });
  }
}

export type ReportedSaga = Pick<InspectedSaga, "record" | "owned" | "unmatched">;

export function statusOf<Outputs>(id: string, saga: ReportedSaga, outputs: SagaOutputs): SagaStatus<Outputs> {
  return statusWith(id, saga, outputs.steps(saga.record), outputs.byStep(saga.record, true));
}

/** Leaves out the parts of outputs that were not stored or not loaded. The step's `missing` names them. */
export function printableStatus<Outputs>(id: string, saga: ReportedSaga, outputs: SagaOutputs): SagaStatus<Outputs> {
  const steps = outputs.printableSteps(saga.record);
  const byStep = Object.entries(steps).flatMap(([name, { output }]) => (output === undefined ? [] : [[name, output]]));
  return statusWith(id, saga, steps, Object.fromEntries(byStep));
}

function statusWith<Outputs>(
  id: string,
  { record, owned, unmatched }: ReportedSaga,
  steps: SagaStatus<Outputs>["steps"],
  outputs: object,
): SagaStatus<Outputs> {
  const { state, reason, startedAt, endedAt, audit } = record;
  const status = { id, state, reason, owned, startedAt, endedAt, steps, outputs: outputs as Partial<Outputs>, audit };
  return unmatched === null ? status : { ...status, state: "stuck", reason: unmatched, unmatched: true };
}

/** Executes an idempotent transaction, retrying after transient errors and lost responses. */
async function txnWithRetries(store: Store, options: CallOptions, request: TxnRequest): Promise<TxnResult> {
  using ctx = clusterContext(store, options);
  const backoff = new Backoff(store.random);
  // The retries count as one write: after a lost response, the outcome stays unknown until a retry gets a response.
  return await ctx.raceWrite("the cancellation", async () => {
    for (;;) {
      try {
        return await store.txn(request, ctx.callOptions());
      } catch (error) {
        if (!isRetryable(error) && !isResponseLost(error)) throw error;
        await ctx.sleep(backoff.next());
      }
    }
  });
}
