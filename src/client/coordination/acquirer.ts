import { byteStringOfText } from "../../shared/wire/byte-string.ts";
import type { ByteString } from "../../shared/wire/kv.ts";
import type { CallOptions } from "../connection/store.ts";
import type { OperationContext } from "../context/operation-context.ts";
import { isAbsent, prefixRange } from "../kv/requests.ts";
import type { Session, SessionSource } from "../session/session.ts";
import type { WaiterKey } from "./hold.ts";
import { monitorOwnHolds } from "./own-holds.ts";
import { predecessorsOp, type WaitQueue } from "./wait-queue.ts";
import { withWaiterLimit } from "./waiter-limit.ts";
import { withSession } from "./with-session.ts";

export interface AcquirerOptions {
  readonly waitQueue: WaitQueue;
  /** Prefix of the waiter keys that this acquirer creates. */
  readonly prefix: ByteString;
  /** Prefix of the waiter keys that conflict with this acquirer's keys. */
  readonly blockingPrefix: ByteString;
  /** Identifies the holder or waiter to other clients. Stored as the value of the waiter key. */
  readonly label: string;
}

/** Acquires a resource by joining its wait queue and waiting until all earlier conflicting keys are deleted. */
export class Acquirer {
  readonly waitQueue: WaitQueue;
  readonly #source: SessionSource;
  readonly #prefix: ByteString;
  readonly #blockingPrefix: ByteString;
  readonly #value: ByteString;

  constructor(source: SessionSource, { waitQueue, prefix, blockingPrefix, label }: AcquirerOptions) {
    this.waitQueue = waitQueue;
    this.#source = source;
    this.#prefix = prefix;
    this.#blockingPrefix = blockingPrefix;
    this.#value = byteStringOfText(label);
  }

  /** Joins the wait queue, and resolves when no conflicting key is ahead of the caller's key. */
  acquire(options?: CallOptions): Promise<WaiterKey> {
    const acquiring = withSession(this.#source, { ...options, label: this.waitQueue.description }, (session, ctx) =>
      withWaiterLimit(this.waitQueue, ctx, () => this.acquireInSession(session, ctx)),
    );
    return monitorOwnHolds(this.#source.store.clock, this.waitQueue.description, acquiring);
  }

  /** Acquires the resource without waiting. Returns null, and creates no key, if a conflicting key exists. */
  tryAcquire(options?: CallOptions): Promise<WaiterKey | null> {
    return withSession(this.#source, { ...options, label: this.waitQueue.description }, (session, ctx) =>
      this.tryAcquireInSession(session, ctx),
    );
  }

  async tryAcquireInSession(session: Session, ctx: OperationContext): Promise<WaiterKey | null> {
    const { key, rangeEnd } = prefixRange(this.#blockingPrefix);
    const joinOptions = { prefix: this.#prefix, value: this.#value, compare: [isAbsent(key, rangeEnd)] };
    return await this.waitQueue.tryJoin(session, ctx, joinOptions);
  }

  async acquireInSession(session: Session, ctx: OperationContext): Promise<WaiterKey> {
    const reads = [predecessorsOp(this.#blockingPrefix)];
    const waiter = await this.waitQueue.join(session, ctx, { prefix: this.#prefix, value: this.#value, reads });
    return await this.waitQueue.waitForHead(waiter, this.#blockingPrefix, ctx);
  }
}
