/**
 * Implements counters with compare-and-swap. Each write also stores its ID in a receipt key that belongs to the
 * client's session, so the client can find out whether a write with a lost response was applied. A client has one write
 * in flight per counter, which combines all updates that were waiting.
 */
import { randomUUID } from "node:crypto";
import { hasCode, type OperationContext } from "../../client/context/operation-context.ts";
import { parseCounterValue } from "../../client/coordination/counter.ts";
import { outcomeUnknown } from "../../client/coordination/errors.ts";
import type { CounterDriver } from "../../client/drivers/driver.ts";
import { Activity } from "../../client/drivers/policy/failure-policy.ts";
import { describeNamed } from "../../client/kv/names.ts";
import { currentTrace } from "../../shared/tracing/context.ts";
import type { InTrace } from "../../shared/tracing/in-trace.ts";
import type { ConsulApi } from "./api.ts";
import { prefixOf } from "./keys.ts";
import { encodeValue, type Operation, read, textOf, transact } from "./kv.ts";
import { ConsulSession } from "./session.ts";
import { sessionTerms } from "./session-terms.ts";

/** A receipt blocks no other client, so its TTL can be long enough to survive an outage. */
const MIN_RECEIPT_TTL_MS = 60_000;
const CONFLICT_PAUSE_MS = 10;

interface Update {
  readonly inTrace: InTrace;
  readonly apply: (value: bigint) => bigint;
  readonly ctx: OperationContext;
  /** Settles with the value before the update. */
  readonly result: PromiseWithResolvers<bigint>;
}

interface Batch {
  readonly key: string;
  readonly description: string;
  readonly updates: readonly Update[];
  /** Writes with an unknown outcome, by ID, with the function that reports their results. Only one can take effect. */
  readonly unresolved: Map<string, () => void>;
  session?: ConsulSession;
}

export class Counters {
  readonly #api: ConsulApi;
  readonly #ttlMs: number;
  readonly #queues = new Map<string, Update[]>();
  #session: Promise<ConsulSession> | undefined;

  constructor(api: ConsulApi, ttlMs: number) {
    this.#api = api;
    this.#ttlMs = Math.max(ttlMs, MIN_RECEIPT_TTL_MS);
  }

  driver(name: string): CounterDriver {
    const key = `${prefixOf(name)}.counter`;
    const description = describeNamed("counter", name);
    const update = (apply: Update["apply"], ctx: OperationContext): Promise<bigint> => {
      const result = Promise.withResolvers<bigint>();
      const queued = { apply, ctx, result, inTrace: currentTrace() };
      const queue = this.#queues.get(key);
      if (queue === undefined) void this.#drain(key, description, [queued]);
      else queue.push(queued);
      return result.promise;
    };
    return {
      get: async (ctx) => (await this.#read(key, description, ctx)).value,
      add: async (delta, ctx) => (await update((value) => value + delta, ctx)) + delta,
      set: (value, ctx) => update(() => value, ctx),
    };
  }

  /** Destroys the session, which deletes its receipt keys. */
  async close(): Promise<void> {
    await (await this.#session)?.destroy();
  }

  async #drain(key: string, description: string, queue: Update[]): Promise<void> {
    this.#queues.set(key, queue);
    while (queue[0] !== undefined) {
      const { inTrace } = queue[0];
      const batch: Batch = { key, description, updates: queue.splice(0), unresolved: new Map() };
      const options = { background: true };
      const activity = new Activity(this.#api.progress, description, "call");
      let failure: unknown;
      try {
        while (!(await this.#api.retry(activity, () => inTrace(() => this.#attempt(batch)), options)))
          await this.#api.pause(CONFLICT_PAUSE_MS, options);
      } catch (error) {
        if (hasCode(error, "SESSION_LOST")) batch.session?.lease.close();
        const isAbandoned = batch.updates.every((update) => update.ctx.isDone);
        failure = batch.unresolved.size === 0 && !isAbandoned ? error : outcomeUnknown(description, error);
      }
      // Unless the batch failed, the only unsettled updates are those that were cancelled or timed out.
      for (const { result, ctx } of batch.updates) {
        if (failure !== undefined || ctx.isDone) result.reject(failure ?? outcomeUnknown(description, undefined));
      }
    }
    this.#queues.delete(key);
  }

  /** Tries to write the batch. Returns false if a concurrent write changed the counter first, or a caller gave up. */
  async #attempt(batch: Batch): Promise<boolean> {
    const { key, description, unresolved } = batch;
    // This must not count as a response from Consul, so it is a failure that is not retried.
    if (batch.updates.every((update) => update.ctx.isDone)) throw new Error("every caller has stopped waiting");
    batch.session ??= await this.#currentSession();
    const receiptKey = `${key}-${batch.session.id}`;
    // The counter is read before the receipt, so if an unresolved write is applied after these reads, the swap below
    // fails.
    const current = await this.#read(key, description);
    const receipt = unresolved.size === 0 ? undefined : (await read(this.#api, receiptKey)).entries.get(receiptKey);
    const reportApplied = receipt && unresolved.get(textOf(receipt));
    if (reportApplied !== undefined) {
      reportApplied();
      return true;
    }
    const wanted = batch.updates.filter(({ ctx }) => !ctx.isDone);
    if (wanted.length === 0) return true;
    const { value, report } = combine(current.value, wanted);
    const id = randomUUID();
    const operations: Operation[] = [
      { Verb: "cas", Key: key, Index: current.index, Value: encodeValue(`${value}`, description) },
      { Verb: "lock", Key: receiptKey, Session: batch.session.id, Value: encodeValue(id, description) },
    ];
    // The request may have to wait for a connection, and must not be sent after one of its callers has given up.
    const request = new AbortController();
    const listeners = wanted.map(({ ctx }) => ctx.onEnd((reason) => request.abort(reason)));
    try {
      if (typeof (await transact(this.#api, description, operations, request.signal)) === "string") return false;
    } catch (error) {
      if (request.signal.aborted || hasCode(error, "OUTCOME_UNKNOWN")) unresolved.set(id, report);
      if (request.signal.aborted) return false;
      throw error;
    } finally {
      for (const remove of listeners) remove();
    }
    report();
    return true;
  }

  async #read(key: string, description: string, ctx?: OperationContext): Promise<{ value: bigint; index: number }> {
    const entry = (await read(this.#api, key, ctx)).entries.get(key);
    return {
      value: parseCounterValue(entry === undefined ? null : textOf(entry), description),
      index: entry?.ModifyIndex ?? 0,
    };
  }

  #currentSession(): Promise<ConsulSession> {
    if (this.#session === undefined) {
      const forget = (): void => {
        this.#session = undefined;
      };
      this.#session = ConsulSession.create(this.#api, sessionTerms(this.#ttlMs, 0));
      this.#session.then((session) => session.lease.onEnd(forget), forget);
    }
    return this.#session;
  }
}

/** Applies the updates. `report` delivers their results. */
function combine(initial: bigint, updates: readonly Update[]): { value: bigint; report: () => void } {
  const previous = new Map<Update, bigint>();
  let value = initial;
  for (const update of updates) {
    previous.set(update, value);
    value = update.apply(value);
  }
  const report = (): void => {
    for (const [update, before] of previous) update.result.resolve(before);
  };
  return { value, report };
}
