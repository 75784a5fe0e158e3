/** The entities of one definition: calling, reading, listing and erasing them, and running their alarms. */
import { stoppable } from "../client/connection/stoppable.ts";
import type { CallOptions, Store } from "../client/connection/store.ts";
import { OperationContext, tryOnceIfZeroTimeout } from "../client/context/operation-context.ts";
import { identifier } from "../client/kv/names.ts";
import type { Staging, TransactionAttempt, TransactionKeys } from "../client/kv/staging.ts";
import { clusterContext } from "../client/session/cluster-context.ts";
import { checkOptions, invalidArgument, MISPLACED, type Spec } from "../shared/arguments/check.ts";
import { refuseInMethod } from "../shared/arguments/method-guard.ts";
import * as is from "../shared/arguments/rules.ts";
import { type RepeatedWork, repeatedWorkOf } from "../work/tasks/store/repeated-work.ts";
import { sweepIfDue } from "./background/sweep.ts";
import { EntityWorker, type EntityWorkerOptions } from "./background/worker.ts";
import type { CallId, Reply } from "./calls/call.ts";
import { callIdOfWork, callIdRule, namedCallId } from "./calls/call-id.ts";
import { TYPE_CONTEXT } from "./calls/effects.ts";
import type { Executor } from "./calls/executor.ts";
import { runInTransaction } from "./calls/in-transaction.ts";
import { stateOf } from "./core/apply.ts";
import { describeEntity, mismatch } from "./core/errors.ts";
import { MAX_VALUE_BYTES } from "./core/limits.ts";
import { givenArguments } from "./core/values.ts";
import { eraseEntity } from "./store/erase.ts";
import { readPatiently, readRecord } from "./store/read.ts";
import { reencryptAll } from "./store/reencrypt.ts";
import { listRecords, watchRecord } from "./store/scan.ts";
import type { EntityTypeContext } from "./type-context.ts";
import type { EntityCallOptions, EntityHandle } from "./types.ts";

/** Options of `EntityType.list`. */
export interface EntityListOptions extends CallOptions {
  /** Only the keys that start with it. */
  readonly prefix?: string;
}

/** Calls entities in a transaction. Returned by `tx.on(entityType)`. */
export interface TransactionEntities<Methods> {
  /**
   * Returns the methods of one entity. Their changes, tasks and messages take effect if and only if the transaction commits.
   * If a task is refused, the transaction aborts, even if its callback catches the error.
   */
  get(key: string): EntityHandle<Methods>;
}

const GET: Spec<EntityCallOptions> = { ...is.CALL, callId: callIdRule, [MISPLACED]: { id: "use callId" } };
const GET_IN_TRANSACTION: Spec<object> = {
  [MISPLACED]: {
    callid: "it would cover only a part of the transaction, so read and put one key that marks all of it",
    signal: "give it to the transaction",
    timeout: "give it to the transaction",
  },
};
const LIST: Spec<EntityListOptions> = { ...is.CALL, prefix: is.text };

/** Runs one call, whose arguments are given both as values and encoded. */
type Run = (method: string, args: readonly unknown[], encoded: string, subject: string) => Promise<Reply>;

/** The entities of one definition, as returned by `q.entities.define()`. `Methods` are as callers see them. */
export class EntityType<State, Methods> {
  readonly name: string;
  /** @hidden Only a type, from which `send` infers the messages. */
  declare readonly "~methods"?: Methods;
  readonly #type: EntityTypeContext;
  readonly #executor: Executor;

  /** @internal Use `q.entities.define()`. */
  constructor(type: EntityTypeContext, executor: Executor) {
    this.name = type.name;
    this.#type = type;
    this.#executor = executor;
    Object.defineProperty(this, TYPE_CONTEXT, { value: type });
  }

  /**
   * Returns the methods of one entity, without a request. Each call runs the entity's due alarms and then the method, after
   * this client's earlier calls of the key, and resolves when its changes are stored.
   *
   * A call rejects with what the method has thrown, or with `NOT_FOUND`, `ALARM_FAILED`, `MISMATCH`, `QUEUE_FULL`, `CONFLICT`
   * or `INVALID_ARGUMENT`. Only after `OUTCOME_UNKNOWN` may it have taken effect.
   */
  get(key: string, options?: EntityCallOptions): EntityHandle<Methods> {
    const { callId, ...call } = checkOptions("entities.get", options, GET);
    return this.#handle(key, async (method, args, encoded, subject) => {
      const type = this.#type;
      using ctx = clusterContext(type.store, tryOnceIfZeroTimeout({ ...call, label: subject }));
      const hash = callId === undefined ? "" : type.codec.hashOfCall(method, args, subject);
      const id = typeof callId === "string" ? namedCallId(type, key, callId, hash) : undefined;
      const work = repeatedWorkOf(callId);
      const findId = work && (() => this.#idOfWork(key, work, hash, ctx));
      return await this.#executor.run(type, key, { kind: "method", method, args: encoded, id }, ctx, findId);
    });
  }

  /**
   * Returns the stored state, or null. It runs no alarm, and does not wait for this client's pending calls.
   * @throws QuorateError `CONFLICT` if a transaction that writes the entity stays in doubt
   */
  async read(key: string, options?: CallOptions): Promise<State | null> {
    using ctx = this.#contextOf("read", key, options);
    const stored = await readRecord(this.#type.state, key, ctx);
    return stored === undefined ? null : this.#stateIn(stored.value, ctx.what);
  }

  /**
   * Yields the state at once, and then after each change, with null while the entity is not stored. A slow consumer gets only
   * the latest. It continues through outages, and ends when `signal` is aborted or the client closes.
   */
  watch(key: string, options?: Pick<CallOptions, "signal">): AsyncGenerator<State | null, void, undefined> {
    const { signal } = checkOptions("entities.watch", options, is.SIGNAL) as CallOptions;
    identifier(key, "entities.watch", "key");
    return stoppable(signal, (stop) => this.#states(key, stop));
  }

  /**
   * Yields the stored entities in the order of their URL-escaped keys. Each that exists throughout is yielded once, but they
   * are not read at one moment. It runs no alarm.
   */
  async *list(options?: EntityListOptions): AsyncGenerator<{ key: string; state: State }, void, undefined> {
    const { prefix = "", ...call } = checkOptions("entities.list", options, LIST);
    const label = `entities ${JSON.stringify(this.name)}: list()`;
    using ctx = new OperationContext(this.#type.store.clock, { ...call, label });
    for await (const { key, value } of listRecords(this.#type.state, prefix, ctx))
      yield { key, state: this.#stateIn(value, describeEntity(this.name, key)) };
  }

  /**
   * Deletes the state, the alarms and the call IDs with their results, without running a method. It also works in a full store.
   * It leaves the entity's tasks and messages, and does not wait for this client's pending calls.
   */
  async erase(key: string, options?: CallOptions): Promise<void> {
    using ctx = this.#contextOf("erase", key, options);
    await eraseEntity(this.#type.state, key, ctx);
    this.#executor.memory.cache.take(this.#type.state.keys.state(key));
  }

  /**
   * Stores all states and call results as the codec now writes them: with its first key or, with `decryptOnly`, as plain text.
   * It runs no method or alarm, and is safe to repeat, and to run beside calls. Returns how many values it has converted.
   * @throws QuorateError `INVALID_ARGUMENT` without `encrypted()`; `MISMATCH` if the first key may be mistyped; an error that
   * names the entity if a value cannot be decrypted
   */
  async reencrypt(options?: CallOptions): Promise<number> {
    const checked = checkOptions("entities.reencrypt", options, is.CALL);
    const { state, codec, store } = this.#type;
    const label = `entities ${JSON.stringify(this.name)}: reencrypt()`;
    const { encryption } = codec;
    if (encryption === undefined) throw invalidArgument(`${label}: give the definition an encrypted() codec`);
    using ctx = new OperationContext(store.clock, { ...checked, label });
    this.#type.checkMarks(await readPatiently(state, [], ctx));
    await ctx.race(Promise.resolve(this.#type.beforeWrite()));
    await state.settings.read(ctx.callOptions());
    if (!encryption.decryptOnly && state.settings.secrets.hasRival(encryption)) {
      const remedy = "correct this client's, or list both under that ID with the correct one first";
      throw mismatch(label, `the ID of the first key has another secret in the store: ${remedy}`);
    }
    return await reencryptAll(state, codec, ctx);
  }

  /** Runs this type's alarms, and the messages that are sent to it. Call it in any number of processes, and at least one. */
  start(options?: EntityWorkerOptions): EntityWorker {
    refuseInMethod();
    return new EntityWorker(this.#type, this.#executor, options);
  }

  /** Called by `tx.on(entityType)`. Applications do not call it. */
  joinTransaction(
    stagingFor: (store: Store) => Staging,
    keysFor: (store: Store) => TransactionKeys,
    attempt: TransactionAttempt,
  ): TransactionEntities<Methods> {
    const [type, executor] = [this.#type, this.#executor];
    const joined = { type, executor, staging: stagingFor(type.store), keys: keysFor(type.store), attempt };
    return {
      get: (key, options?: object) => {
        checkOptions("tx.on(entities).get", options, GET_IN_TRANSACTION);
        const run: Run = (method, _, args) => runInTransaction(joined, key, { kind: "method", method, args });
        return this.#handle(key, run, attempt);
      },
    };
  }

  #handle(key: string, run: Run, attempt?: TransactionAttempt): EntityHandle<Methods> {
    const type = this.#type;
    const entity = describeEntity(this.name, identifier(key, "entities.get", "key"));
    const handle: Record<string, unknown> = {};
    for (const method of type.methodNames) {
      handle[method] = async (...all: unknown[]) => {
        refuseInMethod();
        const args = givenArguments(all);
        const subject = `${entity}: ${method}()`;
        const encoded = type.encode(args, subject, "the arguments", MAX_VALUE_BYTES);
        const observe = type.services.observer?.(type, subject, attempt);
        const reply = await type.state.telemetry.call(method, () => run(method, args, encoded, subject));
        if ("thrown" in reply) throw reply.thrown;
        if (reply.run !== undefined) observe?.(reply.run);
        return type.decode(reply.result, subject);
      };
    }
    return handle as EntityHandle<Methods>;
  }

  async #idOfWork(key: string, work: RepeatedWork, hash: string, ctx: OperationContext): Promise<CallId> {
    const id = await callIdOfWork(this.#type, key, work, hash, ctx);
    if (id.keepMs === null && work.task !== undefined) sweepIfDue(this.#type.state, work.task.type);
    return id;
  }

  #contextOf(call: "read" | "erase", key: string, options: CallOptions | undefined): OperationContext {
    const checked = checkOptions(`entities.${call}`, options, is.CALL);
    const label = `${describeEntity(this.name, identifier(key, `entities.${call}`, "key"))}: ${call}()`;
    return clusterContext(this.#type.store, tryOnceIfZeroTimeout({ ...checked, label }));
  }

  #stateIn(stored: string, subject: string): State {
    return stateOf(this.#type, this.#type.codec.readRecord(stored, subject), subject) as State;
  }

  async *#states(key: string, signal: AbortSignal): AsyncGenerator<State | null, void, undefined> {
    const type = this.#type;
    const subject = describeEntity(this.name, key);
    let last: string | null | undefined;
    for await (const stored of watchRecord(type.state, key, subject, signal, type.state.feeds)) {
      const record = stored === null ? null : type.codec.readRecord(stored, subject);
      // A change of the alarms alone is none of the state.
      if ((record?.state ?? null) === last) continue;
      last = record?.state ?? null;
      yield record === null ? null : (stateOf(type, record, subject) as State);
    }
  }
}
