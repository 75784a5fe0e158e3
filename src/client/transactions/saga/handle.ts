/** A handle to a saga, usable from any process that knows the saga's ID. */

import { checkOptions, type Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { byteStringOfText } from "../../../shared/wire/byte-string.ts";
import type { TxnRequest, TxnResult } from "../../../shared/wire/kv.ts";
import { Backoff } from "../../connection/backoff.ts";
import { isResponseLost } from "../../connection/no-space.ts";
import type { CallOptions, Store } from "../../connection/store.ts";
import { isRetryable, OperationContext, tryOnceIfZeroTimeout } from "../../context/operation-context.ts";
import { listAndWatch } from "../../kv/list-and-watch.ts";
import { comparison, getOp, isAbsent, putOp, rangeAt } from "../../kv/requests.ts";
import { clusterContext } from "../../session/cluster-context.ts";
import { sagaCompensated, sagaStuck, sagaUnknown } from "./errors.ts";
import {
  decodeRecord,
  type SagaAudit,
  type SagaEvent,
  type SagaKeySet,
  type SagaKeys,
  type SagaRecord,
  type SagaState,
  type StepRecord,
} from "./record.ts";
import { outputsOf } from "./transitions.ts";

/** The current status of a saga. */
export interface SagaStatus<Outputs> {
  readonly id: string;
  readonly state: SagaState;
  /** Why the saga is compensating, compensated or stuck; otherwise null. */
  readonly reason: string | null;
  /** Whether a process currently owns the saga. */
  readonly owned: boolean;
  /** Start time in Unix milliseconds. */
  readonly startedAt: number;
  readonly endedAt: number | null;
  /** Records of the steps that have started, by step name. */
  readonly steps: Readonly<Record<string, StepRecord>>;
  /** Outputs of the completed steps, by step name. */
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

/** Awaits, inspects or cancels a saga started by any process. */
export class SagaHandle<Outputs> {
  readonly id: string;
  /** True if a saga with this ID already existed. */
  readonly duplicate: boolean;
  readonly #store: Store;
  readonly #keySet: SagaKeySet;

  /** @internal Created by `SagaType`. */
  constructor(store: Store, keys: SagaKeys, id: string, duplicate: boolean) {
    this.id = id;
    this.duplicate = duplicate;
    this.#store = store;
    this.#keySet = keys.of(id);
  }

  /**
   * Waits for the saga to finish and returns its outputs by step name, decoded from JSON.
   * @throws QuorateError `SAGA_COMPENSATED`, `SAGA_STUCK`, `SAGA_UNKNOWN`
   */
  async result(options?: CallOptions): Promise<Outputs> {
    options = checkOptions("saga.result", options, is.CALL);
    using ctx = new OperationContext(this.#store.clock, tryOnceIfZeroTimeout(options));
    const { record: key } = this.#keySet;
    for await (const { kvs } of listAndWatch(this.#store, { key, rangeEnd: "" }, { signal: ctx.signal })) {
      const kv = kvs.get(key);
      if (kv === undefined) throw sagaUnknown(this.id);
      const record = decodeRecord(key, kv.value);
      if (record.state === "done") return outputsOf(record) as Outputs;
      if (record.state === "compensated") throw sagaCompensated(this.id, record.reason ?? "");
      if (record.state === "stuck") throw sagaStuck(this.id, record.reason ?? "");
      ctx.beforeBlocking();
    }
    ctx.throwIfDone();
    throw sagaUnknown(this.id);
  }

  /**
   * Returns the saga's current status.
   * @throws QuorateError `SAGA_UNKNOWN`
   */
  async status(options?: CallOptions): Promise<SagaStatus<Outputs>> {
    options = checkOptions("saga.status", options, is.READ);
    const { record, owned } = await this.#read(options);
    return statusOf(this.id, record, owned);
  }

  /**
   * Returns the latest 200 events, oldest first.
   * @throws QuorateError `SAGA_UNKNOWN`
   */
  async history(options?: CallOptions): Promise<readonly SagaEvent[]> {
    options = checkOptions("saga.history", options, is.READ);
    return (await this.#read(options)).record.events;
  }

  /**
   * Requests cancellation: the running step's signal is aborted, and the saga is compensated. `result()` settles when
   * compensation has finished. Safe to call repeatedly.
   * @returns false if the saga is past its pivot, stuck or finished, or was resumed by an operator's `retry` or `skip`
   * @throws QuorateError `SAGA_UNKNOWN`
   */
  async cancel(given: CancelSagaOptions = {}): Promise<boolean> {
    const { reason = "it was cancelled", ...options } = checkOptions("saga.cancel", given, CANCEL);
    const { active, cancel, record } = this.#keySet;
    const isActive = comparison(active, { createRevision: 0 }, "!=");
    const put = putOp(cancel, byteStringOfText(reason));
    // If the saga is cancelled more than once, keep the first reason.
    const inner: TxnRequest = { compare: [isAbsent(cancel)], success: [put], failure: [] };
    const { succeeded, responses } = await txnWithRetries(this.#store, options, {
      compare: [isActive],
      success: [{ type: "txn", request: inner }],
      failure: [getOp(record, { keysOnly: true })],
    });
    if (!succeeded && rangeAt(responses, 0).kvs.length === 0) throw sagaUnknown(this.id);
    return succeeded;
  }

  async #read(options: CallOptions | undefined): Promise<{ readonly record: SagaRecord; readonly owned: boolean }> {
    const { record: key, owner } = this.#keySet;
    const success = [getOp(key), getOp(owner, { keysOnly: true })];
    const { responses } = await this.#store.txn({ compare: [], success, failure: [] }, options);
    const [kv] = rangeAt(responses, 0).kvs;
    if (kv === undefined) throw sagaUnknown(this.id);
    return { record: decodeRecord(key, kv.value), owned: rangeAt(responses, 1).kvs.length > 0 };
  }
}

export function statusOf<Outputs>(id: string, record: SagaRecord, owned: boolean): SagaStatus<Outputs> {
  const { state, reason, startedAt, endedAt, steps, audit } = record;
  const outputs = outputsOf(record) as Partial<Outputs>;
  return { id, state, reason, owned, startedAt, endedAt, steps, outputs, audit };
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
