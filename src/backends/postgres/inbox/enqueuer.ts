/** Inserts the writes of a `submit` or `send` into the inbox, through the user's connection. */

import type { CallOptions, Store } from "../../../client/connection/store.ts";
import { type OperationContext, tryOnceIfZeroTimeout } from "../../../client/context/operation-context.ts";
import { textOfPart } from "../../../client/kv/names.ts";
import { OrderedIds } from "../../../client/kv/ordered-ids.ts";
import type { StagedWrite, Staging } from "../../../client/kv/staging.ts";
import { clusterContext } from "../../../client/session/cluster-context.ts";
import { SharedTable } from "../../../client/session/shared-state.ts";
import { invalidArgument } from "../../../shared/arguments/check.ts";
import { describe } from "../../../shared/arguments/describe.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import { Queue } from "../../../work/queue/queue.ts";
import type { Sent } from "../../../work/queue/send/sender.ts";
import type { SendOptions } from "../../../work/queue/store/send-options.ts";
import type { TaskMessageSent } from "../../../work/tasks/admin/messages/mailbox.ts";
import { TaskKeys } from "../../../work/tasks/format/task/keys.ts";
import type { TaskMessages } from "../../../work/tasks/format/task/message-types.ts";
import { type SendingInput, sendingTypeOf, submittingTypeOf } from "../../../work/tasks/format/task/sending-task.ts";
import type { TaskHandle } from "../../../work/tasks/handle.ts";
import { TransactionMessage, type TransactionMessageOptions } from "../../../work/tasks/sending-tasks.ts";
import type { SubmitOptions, TaskSubmission } from "../../../work/tasks/store/options/options.ts";
import type { TaskTypeContext } from "../../../work/tasks/store/type-context.ts";
import { needsRelay, type RelayStaging } from "../../../work/tasks/submit/relay.ts";
import { TaskType } from "../../../work/tasks/task-type.ts";
import type { Tasks } from "../../../work/tasks/tasks.ts";
import { Binding, otherDatabase } from "../binding.ts";
import { warnIfStarved } from "../pooler-warning.ts";
import type { SqlClient } from "../sql-client.ts";
import type { PostgresStore } from "../store/postgres-store.ts";
import type { Mover } from "./mover.ts";
import { encodeWrites } from "./row-writes.ts";
import { batchesOf, type Caller, callEach, identify, transactionEnded } from "./sql-calls.ts";
import type { Destination, InboxTable } from "./table.ts";

/** The result of the SQL function `inbox_transaction`. */
interface Identity {
  readonly id: string;
  readonly isReadCommitted: boolean;
  /** Null until the store has recovered from a restart. */
  readonly clusterId: string | null;
  /** The server's time at the latest call, in Unix milliseconds with a fraction. */
  nowMs: number;
}

/** What one transaction has inserted so far. It includes rows that were rolled back to a savepoint. */
interface Transaction extends Identity {
  /** Rows are inserted in the order of the calls. */
  previous: Promise<unknown>;
  /** The number of rows for the prefix of each queue and `StagedPart`. */
  readonly counts: Map<ByteString, number>;
  /** The result of `duplicate_of` for each unique key. */
  readonly unique: Map<ByteString, string>;
}

interface ConnectionState {
  /** The query for the current transaction, while it is in flight. */
  identifying: { readonly binding: Binding; readonly transaction: Promise<Transaction> } | null;
  latest: Transaction | null;
  /** Messages to tasks and relays are added in the order of their calls, however long their schemas take. */
  lastMessage: Promise<unknown>;
}

/** One call of `tx.submit`, `tx.submitAll` or `tx.send`. */
type Call = Destination & Caller;

type Submission = Parameters<Staging["add"]>;

interface InboxStaging extends Staging {
  /** Like `add`, for submissions with the same destination and call options. If it rejects one, it adds none. */
  addAll(submissions: readonly Submission[]): Promise<(ByteString | null)[]>;
  readonly transaction: Promise<Transaction>;
}

interface Row {
  readonly uniqueKey: ByteString | null;
  readonly itemId: string;
  readonly messageId: string;
  /** In base64. */
  readonly writes: string;
}

/** The relays of one call. */
interface Relays extends Disposable {
  readonly staging: InboxStaging;
  readonly relayWith: (add: Staging["add"]) => NonNullable<RelayStaging["relay"]>;
}

type AnyType = TaskType<unknown, unknown>;

export class Enqueuer {
  readonly #store: PostgresStore;
  readonly #table: InboxTable;
  readonly #mover: Mover;
  readonly #typeOf: (name: string) => AnyType;
  readonly #messageIds: OrderedIds;
  readonly #states = new WeakMap<SqlClient, ConnectionState>();
  /** The message ID in each write that is a relay's. */
  readonly #relayIds = new WeakMap<StagedWrite, ByteString>();

  constructor(store: PostgresStore, table: InboxTable, mover: Mover, tasks: Tasks) {
    this.#store = store;
    this.#table = table;
    this.#mover = mover;
    const types = new SharedTable<AnyType>();
    this.#typeOf = (name) => types.get(name, () => tasks.type(name));
    this.#messageIds = new OrderedIds(store);
  }

  async submit<In, Out, Parsed, Messages extends TaskMessages>(
    client: SqlClient,
    type: TaskType<In, Out, Parsed, Messages>,
    input: In,
    options: SubmitOptions | undefined,
  ): Promise<TaskHandle<Out, In, Messages>> {
    checkType("tx.submit", type);
    using call = this.#begin("tx.submit", client, "task", type.name);
    if (!needsRelay(options)) return await type.joinTransaction(call.stagingFor).submit(input, options);
    const own = call.stagingFor(type.childType.typeContext.store);
    using relays = this.#beginRelays("tx.submit", client, type.childType.typeContext);
    const staging = {
      ...own,
      relay: relays.relayWith((...submission) => relays.staging.add(...submission)),
    };
    return await type.joinTransaction(() => staging).submit(input, options);
  }

  async submitAll<In, Out, Parsed, Messages extends TaskMessages>(
    client: SqlClient,
    type: TaskType<In, Out, Parsed, Messages>,
    tasks: readonly TaskSubmission<In>[],
    options: CallOptions | undefined,
  ): Promise<TaskHandle<Out, In, Messages>[]> {
    checkType("tx.submitAll", type);
    using call = this.#begin("tx.submitAll", client, "task", type.name);
    const staging = call.stagingFor(type.childType.typeContext.store);
    const hasRelays = Array.isArray(tasks) && tasks.some(needsRelay);
    using relays = hasRelays ? this.#beginRelays("tx.submitAll", client, type.childType.typeContext) : undefined;
    const [submissions, relayed]: [Submission[], Submission[]] = [[], []];
    const collecting = {
      ...staging,
      add: addTo(submissions),
      ...(relays && { relay: relays.relayWith(addTo(relayed)) }),
    };
    const handles = await type.stageAll(tasks, options, collecting);
    // Once the others are inserted, no relay may be refused.
    if (submissions.length > 0) for (const [write] of relayed) encodeWrites(write, "tx.submitAll");
    const earlier = (await staging.addAll(submissions)).values();
    await relays?.staging.addAll(submissions.length === 0 ? relayed : relayed.map(withoutLimits));
    // A task that is already known to be a duplicate has no submission.
    return handles.map((handle) =>
      handle.type !== type.name || handle.duplicate || earlier.next().value === null ? handle : type.handle(handle.id),
    );
  }

  /** Takes the call's turn among those whose tasks are ordered, until it is disposed of; see `submit/relay.ts`. */
  #beginRelays(what: string, client: SqlClient, target: TaskTypeContext): Relays {
    const type = this.#typeOf(submittingTypeOf(target.type));
    const call = this.#begin(what, client, "task", type.name);
    const staging = call.stagingFor(target.store);
    const [state, ended] = [this.#stateOf(client), Promise.withResolvers<void>()];
    const turn = state.lastMessage;
    state.lastMessage = turn.then(() => ended.promise);
    const relayWith: Relays["relayWith"] = (add) => async (prepare) => {
      const { nowMs } = await turn.then(() => staging.transaction);
      // The clocks of the clients would not keep the order of their transactions. `stamp_relay` renews it at the commit.
      const messageId = this.#messageIds.nextAt(nowMs);
      const { input, options } = await prepare();
      const announce: Staging["add"] = (write, ...rest) => {
        const announced = { ...write, wakeKeys: [...write.wakeKeys, target.keys.submittingMarker] };
        this.#relayIds.set(announced, messageId);
        return add(announced, ...rest);
      };
      const relays = type.joinTransaction(() => ({ ...staging, add: announce, messageId }));
      return await relays.submit(input, options);
    };
    const end = (): void => {
      ended.resolve();
      call[Symbol.dispose]();
    };
    return { staging, relayWith, [Symbol.dispose]: end };
  }

  async send<In, Out>(
    client: SqlClient,
    queue: Queue<In, Out>,
    value: In,
    options: SendOptions | undefined,
  ): Promise<Sent> {
    if (!(queue instanceof Queue)) {
      const remedy =
        "pass q.queue(name) or type.handle(id); for a topic or another backend, submit a task that sends the message";
      throw invalidArgument(`tx.send: queue is ${describe(queue)}: ${remedy}`);
    }
    using call = this.#begin("tx.send", client, "queue", queue.name);
    return await queue.joinTransaction(call.stagingFor).send(value, options);
  }

  /** Submits the task that sends the message; see `sending-tasks.ts`. */
  async sendToTask(
    client: SqlClient,
    { typeContext, id }: TaskHandle<unknown>,
    name: string,
    value: unknown,
    options: TransactionMessageOptions | undefined,
  ): Promise<TaskHandle<TaskMessageSent>> {
    const message = new TransactionMessage(typeContext, id, name, value, options);
    const type = this.#typeOf(sendingTypeOf(typeContext.type)) as TaskType<SendingInput, TaskMessageSent>;
    using call = this.#begin("tx.send", client, "task", type.name);
    const staging = call.stagingFor(typeContext.store);
    const state = this.#stateOf(client);
    const submitting = state.lastMessage.then(async () => {
      const [transaction] = await Promise.all([staging.transaction, message.check()]);
      // The clocks of the clients would not keep the order of their transactions.
      const ordered = { ...message.announcedIn(staging), messageId: this.#messageIds.nextAt(transaction.nowMs) };
      return await type
        .joinTransaction(() => ordered)
        .submit(message.input, { ...message.call, key: id, labels: message.labels });
    });
    state.lastMessage = submitting.catch(() => undefined);
    return await submitting;
  }

  #stateOf(client: SqlClient): ConnectionState {
    const state = this.#states.get(client) ?? { identifying: null, latest: null, lastMessage: Promise.resolve() };
    this.#states.set(client, state);
    return state;
  }

  #begin(
    what: string,
    client: SqlClient,
    kind: string,
    name: string,
  ): Disposable & { readonly stagingFor: (store: Store) => InboxStaging } {
    const state = this.#stateOf(client);
    const binding = state.identifying?.binding.share() ?? new Binding(client);
    const call: Call = { what, binding, kind, name, schema: this.#store.database.schema.id };
    const stagingFor = (store: Store): InboxStaging => {
      if ((store as Partial<PostgresStore>).database?.identity.id !== this.#store.database.identity.id) {
        throw invalidArgument(
          `${what}: ${describe(name)} is from another store or schema: get it from the same client`,
        );
      }
      // This query is sent before the first await. The insert can come after the caller's ROLLBACK, as when another
      // call in a `Promise.all` has failed, and must then not run in a later transaction.
      state.identifying ??= { binding, transaction: this.#identify(call, state) };
      const identified = state.identifying.transaction;
      identified.catch(() => undefined);
      const addAll: InboxStaging["addAll"] = async (submissions) => {
        const transaction = await identified;
        const added = transaction.previous.then(() => this.#add(call, transaction, submissions));
        transaction.previous = added.catch(() => undefined);
        return await added;
      };
      return {
        run: (run) => run(),
        flush: (ctx) => ctx.raceKeepingAlive(this.#mover.pass()),
        inbox: this.#mover,
        add: async (...submission) => (await addAll([submission]))[0] ?? null,
        addAll,
        transaction: identified,
      };
    };
    return { stagingFor, [Symbol.dispose]: () => binding[Symbol.dispose]() };
  }

  async #identify(call: Call, state: ConnectionState): Promise<Transaction> {
    // Other calls can join after the first has failed.
    using _binding = call.binding.share();
    try {
      const identity = (await identify(call)) as Identity;
      if (state.latest?.id !== identity.id) {
        state.latest = { ...identity, previous: Promise.resolve(), counts: new Map(), unique: new Map() };
      }
      state.latest.nowMs = identity.nowMs;
      return state.latest;
    } finally {
      state.identifying = null;
    }
  }

  async #add(call: Call, transaction: Transaction, submissions: readonly Submission[]): Promise<(ByteString | null)[]> {
    if (submissions[0] === undefined) return [];
    // The check of a submission with a part also moves committed rows, which the parts' counts must include.
    const [, prefix, options, admit] = submissions.find(([, , , , part]) => part !== undefined) ?? submissions[0];
    const rows = submissions.map(([write], at): Row => {
      const what = submissions.length === 1 ? call.what : `${call.what}: tasks[${at}]`;
      const writes = base64(encodeWrites(write, what));
      const { itemId, messageId } = idsOf({ ...call, what }, write, prefix);
      return { uniqueKey: write.uniqueKey, writes, itemId, messageId: this.#relayIds.get(write) ?? messageId };
    });
    using ctx = clusterContext(this.#store, tryOnceIfZeroTimeout(options));
    // The open transaction may hold the connection of a pooler that a request waits for, so that wait needs a limit.
    ctx.isPatient &&= Number.isFinite(ctx.remainingMs);
    using warning = warnIfStarved(this.#store, call.what);
    // An expired ID must not count as a duplicate.
    if (this.#store.activity.isBehind) await ctx.raceKeepingAlive(this.#store.activity.catchUp(ctx));
    await this.#checkDatabase(call, transaction, ctx);
    const { counts, unique } = transaction;
    const used = await this.#findDuplicates(call, transaction, rows, ctx);
    const inserts: Row[] = [];
    const earlier = rows.map((row) => {
      const { uniqueKey, messageId } = row;
      const existing = uniqueKey === null ? undefined : used.get(uniqueKey);
      if (existing !== undefined) return existing;
      inserts.push(row);
      if (uniqueKey === null) return null;
      used.set(uniqueKey, messageId);
      // An earlier call's row may have been rolled back to a savepoint, so this one is inserted too. Only one takes effect.
      return unique.get(uniqueKey) ?? null;
    });
    if (inserts.length === 0) return earlier;
    const added = earlier.filter((each) => each === null).length;
    const total = (counts.get(prefix) ?? 0) + added;
    if (added > 0) await admit(total - 1, ctx, added);
    const parts = submissions.flatMap(([, , , , part], at) => (earlier[at] === null ? (part ?? []) : []));
    const partTotals = new Map<ByteString, number>();
    for (const [partPrefix, same] of Map.groupBy(parts, (part) => part.prefix)) {
      const partTotal = (counts.get(partPrefix) ?? 0) + same.length;
      await same[0]?.admit(partTotal - 1, ctx, same.length);
      partTotals.set(partPrefix, partTotal);
    }
    // A timeout between two statements would leave some of the rows in the transaction, so this is the last check.
    ctx.throwIfDone();
    warning[Symbol.dispose]();
    await this.#insert(call, transaction, inserts);
    counts.set(prefix, total);
    for (const entry of partTotals) counts.set(...entry);
    for (const { uniqueKey, messageId } of transaction.isReadCommitted ? [] : inserts) {
      if (uniqueKey !== null && !unique.has(uniqueKey)) unique.set(uniqueKey, messageId);
    }
    return earlier;
  }

  /** Returns the result of `duplicate_of` for each unique key that is in use. */
  async #findDuplicates(
    call: Call,
    { isReadCommitted }: Transaction,
    rows: readonly Row[],
    ctx: OperationContext,
  ): Promise<Map<ByteString, string>> {
    const named = rows.flatMap(({ itemId, uniqueKey }) => (uniqueKey === null ? [] : [{ itemId, uniqueKey }]));
    const found: unknown[] = [];
    for (const batch of batchesOf(named.map(({ itemId, uniqueKey }) => [itemId, base64(uniqueKey)]))) {
      // An older snapshot could miss a task or show a removed one, and a serializable read would cause conflicts.
      const results = isReadCommitted
        ? await callEach(call, "duplicate_of", [call.kind, call.name], batch)
        : await ctx.raceKeepingAlive(this.#table.duplicatesOf(call, batch, ctx));
      found.push(...results);
    }
    return new Map(
      named.flatMap(({ uniqueKey }, at) => (found[at] === null ? [] : [[uniqueKey, found[at] as string]])),
    );
  }

  async #insert(call: Call, { id }: Transaction, rows: readonly Row[]): Promise<void> {
    for (const batch of batchesOf(rows.map(({ itemId, messageId, writes }) => [itemId, messageId, writes]))) {
      if ((await callEach(call, "add_to_inbox", [id, call.kind, call.name], batch)).includes(false)) {
        throw transactionEnded(call.what);
      }
      this.#mover.onInsert();
    }
  }

  async #checkDatabase({ what }: Call, { clusterId }: Transaction, ctx: OperationContext): Promise<void> {
    const { identity, schema } = this.#store.database;
    if (clusterId === null || clusterId === String(identity.id)) return;
    // After a failover, the store learns the new ID from its next response.
    await ctx.raceKeepingAlive(this.#table.routes(ctx));
    if (clusterId !== String(identity.id)) throw otherDatabase(what, schema.id);
  }
}

function addTo(submissions: Submission[]): Staging["add"] {
  return async (...submission) => {
    submissions.push(submission);
    return null;
  };
}

/** Returns a submission that its call's timeout and signal no longer stop. */
function withoutLimits([write, prefix, , ...rest]: Submission): Submission {
  return [write, prefix, {}, ...rest];
}

function checkType(what: string, type: unknown): void {
  if (type instanceof TaskType) return;
  throw invalidArgument(`${what}: taskType is ${describe(type)}: pass q.tasks.type(name) or q.tasks.define(…)`);
}

/** Returns the task ID or deduplication ID, and the ID of a message that has the latter. Each is empty if there is none. */
function idsOf(
  { what, kind, name }: Call,
  { uniqueKey, puts }: StagedWrite,
  prefix: ByteString,
): { readonly itemId: string; readonly messageId: string } {
  const { records } = new TaskKeys(prefix);
  const put = puts.find(({ key }) => (kind === "task" ? key.startsWith(records) : key === uniqueKey));
  const itemId = put === undefined ? "" : textOfPart(put.key.slice(put.key.lastIndexOf("/") + 1));
  const unstorable = [name, itemId].find((text) => text.includes("\0"));
  if (unstorable !== undefined) {
    throw invalidArgument(`${what}: PostgreSQL cannot store the NUL character in ${describe(unstorable)}: remove it`);
  }
  return { itemId, messageId: kind === "task" ? "" : (put?.value ?? "") };
}

function base64(bytes: ByteString): string {
  return Buffer.from(bytes, "latin1").toString("base64");
}
