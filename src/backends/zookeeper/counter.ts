/**
 * Counters in the data of a znode, updated by compare-and-set. The same transaction creates an ephemeral receipt, which
 * shows after a lost response whether it was applied. A client's concurrent updates share one transaction.
 */
import { randomUUID } from "node:crypto";
import { isRetryable, type OperationContext } from "../../client/context/operation-context.ts";
import { mismatch, outcomeUnknown } from "../../client/coordination/errors.ts";
import type { CounterDriver } from "../../client/drivers/driver.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { currentTrace } from "../../shared/tracing/context.ts";
import type { InTrace } from "../../shared/tracing/in-trace.ts";
import type { Connection } from "./connection.ts";
import type { Context } from "./context.ts";
import { parentMode } from "./layout.ts";
import { CreateMode, NO_DATA, type Request, Status } from "./protocol.ts";
import type { Session } from "./session.ts";
import { confirmWithQuorum, createPath, parentOf, readNode } from "./znodes.ts";

/**
 * The counter's width in bits, by dialect. Curator stores a Java long. The limit for kazoo keeps the decimal text below
 * the 4,300 digits that Python parses.
 */
const BITS = { curator: 64, kazoo: 8_192 } as const;

interface Update {
  readonly inTrace: InTrace;
  readonly apply: (value: bigint) => bigint;
  readonly ctx: OperationContext;
  /** Called with the counter's value before the update. */
  readonly resolve: (previous: bigint) => void;
  readonly reject: (error: unknown) => void;
}

/** The waiting updates of each counter that has a write in flight, by path. */
export type UpdateQueues = Map<string, Update[]>;

export class ZooKeeperCounter implements CounterDriver {
  readonly #context: Context;
  readonly #queues: UpdateQueues;
  readonly #path: string;
  readonly #description: string;

  constructor(context: Context, queues: UpdateQueues, path: string, description: string) {
    this.#context = context;
    this.#queues = queues;
    this.#path = path;
    this.#description = description;
  }

  async get(ctx: OperationContext): Promise<bigint> {
    const connection = await ctx.race(this.#context.sessions.main().connect());
    const [, node] = await ctx.race(Promise.all([confirmWithQuorum(connection), readNode(connection, this.#path)]));
    return this.#decode(node?.data);
  }

  async add(delta: bigint, ctx: OperationContext): Promise<bigint> {
    return (await this.#enqueue((value) => value + delta, ctx)) + delta;
  }

  set(value: bigint, ctx: OperationContext): Promise<bigint> {
    return this.#enqueue(() => value, ctx);
  }

  #enqueue(apply: Update["apply"], ctx: OperationContext): Promise<bigint> {
    const { promise, resolve, reject } = Promise.withResolvers<bigint>();
    const update = { apply, ctx, resolve, reject, inTrace: currentTrace() };
    const queue = this.#queues.get(this.#path);
    if (queue === undefined) void this.#drain([update]);
    else queue.push(update);
    return ctx.race(promise);
  }

  async #drain(queue: Update[]): Promise<void> {
    this.#queues.set(this.#path, queue);
    for (let batch = queue.splice(0); batch[0] !== undefined; batch = batch.concat(queue.splice(0))) {
      try {
        batch = await batch[0].inTrace(() => this.#attempt(batch));
      } catch (error) {
        for (const update of batch.splice(0)) update.reject(error);
      }
    }
    this.#queues.delete(this.#path);
  }

  /** Applies a batch of updates with one compare-and-set. Returns the updates that need another attempt. */
  async #attempt(batch: readonly Update[]): Promise<Update[]> {
    const session = this.#context.sessions.main();
    const connection = await session.connect();
    const stored = await this.#readForUpdate(connection);
    let { value } = stored;
    const live = batch.filter(({ ctx }) => !ctx.isDone);
    if (live.length === 0) return [];
    const bits = BITS[this.#context.dialect];
    const outcomes = live.map(({ apply, resolve, reject }) => {
      const previous = value;
      const next = apply(previous);
      if (BigInt.asIntN(bits, next) !== next) {
        const message = `${this.#description} cannot become ${next}: keep it within a signed ${bits}-bit integer`;
        return () => reject(new QuorateError("OUT_OF_RANGE", GrpcStatus.outOfRange, message));
      }
      value = next;
      return () => resolve(previous);
    });
    const write = connection.protocol.setData(this.#path, this.#encode(value), stored.version);
    if (!(await this.#commit(session, connection, write))) return live;
    for (const settle of outcomes) settle();
    return [];
  }

  async #readForUpdate(connection: Connection): Promise<{ value: bigint; version: number }> {
    const { protocol } = connection;
    const create = (path: string, data: Buffer): Promise<unknown> =>
      connection.send(protocol.create(path, CreateMode.persistent, data), Status.nodeExists, Status.noNode);
    for (let pinned = false; ;) {
      const node = await readNode(connection, this.#path);
      if (node === null) {
        await createPath(connection, parentOf(this.#path), parentMode(this.#context.dialect));
        await create(this.#path, this.#encode(0n));
      } else if (pinned || (node.data ?? NO_DATA).length > 0) {
        return { value: this.#decode(node.data), version: node.stat.version };
      } else {
        // An empty znode may be a lock's container, which the server deletes when it has no children. Add a child to
        // keep it.
        const pin = `${this.#path}/~counter`;
        await create(pin, NO_DATA);
        pinned = (await readNode(connection, pin)) !== null;
      }
    }
  }

  /** Commits `write` together with a receipt znode. Returns whether it was applied. */
  async #commit(session: Session, connection: Connection, write: Request): Promise<boolean> {
    const { protocol } = connection;
    const receipt = `${this.#path}/~receipt-${randomUUID()}`;
    const transaction = protocol.transaction(this.#path, [write, protocol.create(receipt, CreateMode.ephemeral)]);
    const result = await connection.send(transaction, Status.badVersion, Status.noNode).catch((error: unknown) => {
      if (!isRetryable(error)) throw error;
      return this.#findReceipt(session, receipt);
    });
    if (result === null) return false;
    // If this fails, the receipt is deleted with the session.
    session.retry((current) => current.send(protocol.delete(receipt), Status.noNode)).catch(() => undefined);
    return true;
  }

  async #findReceipt(session: Session, receipt: string): Promise<object | null> {
    try {
      return await session.retry(async (connection) => {
        const node = await readNode(connection, receipt);
        // A missing receipt proves nothing if the session has expired, so confirm that the session is still alive.
        if (node === null) await confirmWithQuorum(connection);
        return node;
      });
    } catch (error) {
      throw outcomeUnknown(this.#description, error);
    }
  }

  #encode(value: bigint): Buffer {
    if (this.#context.dialect === "kazoo") return Buffer.from(value.toString());
    const data = Buffer.alloc(8);
    data.writeBigInt64BE(value);
    return data;
  }

  #decode(data: Buffer = NO_DATA): bigint {
    if (data.length === 0) return 0n;
    const { dialect } = this.#context;
    if (dialect === "curator" && data.length === 8) return data.readBigInt64BE();
    if (dialect === "kazoo" && /^-?\d+$/.test(data.toString())) return BigInt(data.toString());
    throw mismatch(this.#description, `${data.length} bytes of other data`, `an integer of the dialect "${dialect}"`);
  }
}
