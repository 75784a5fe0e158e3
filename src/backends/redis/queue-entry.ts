/** Implements the client side of the wait queue in `scripts/queue.ts`. */

import { hasCode, type OperationContext } from "../../client/context/operation-context.ts";
import { mismatch } from "../../client/coordination/errors.ts";
import type { Claim, ClaimRequest, Grant } from "../../client/drivers/driver.ts";
import { leaseLost } from "../../client/drivers/errors.ts";
import type { QuorateError } from "../../errors.ts";
import { logOf } from "../../shared/arguments/warning.ts";
import { nextIteration, nodeClock } from "../../shared/node/clock.ts";
import type { Script } from "./connection/connection.ts";
import type { Context } from "./context.ts";
import { Listener } from "./notifications.ts";
import type { Waiter, WaiterGroup } from "./waiter-group.ts";

/** The scripts and keys of a lock, semaphore or election. The `renew` script needs only the last of `keys`. */
export interface Resource {
  readonly keys: readonly [queue: string] | readonly [queue: string, lock: string];
  readonly acquire: Script;
  readonly renew: Script;
  readonly release: Script;
  /** Only a lock has it, because only its key can also be a key of the application. */
  readonly holds?: Script;
}

type AcquireReply =
  | string
  | null
  | readonly [fence: string, checkInMs: number, neverExpires?: 1]
  | readonly ["limit", stored: string, none?: never];

/** One waiter or holder on the server. */
export class QueueEntry implements Claim {
  readonly id: string;
  /** The acquire request in flight. */
  pending: Promise<unknown> | null = null;
  readonly #context: Context;
  readonly #resource: Resource;
  readonly #description: string;
  readonly #ttlMs: number;
  readonly #waiting: () => void;
  readonly #args: readonly string[];
  #mayBeStored = false;
  #mayBeReleased = false;
  /** Whether a release found that the entry was not the holder, and no earlier attempt can explain that. */
  #wasNotHolder = false;
  /** The latest attempt to release. It never rejects. */
  #releasing: Promise<unknown> | null = null;
  /** The next run of `holds`, until it is sent. */
  #nextCheck: Promise<boolean> | null = null;
  /** When the last request that extended the entry's deadline was sent. */
  #renewedAt = 0;
  /** Set while `acquire` is waiting in the server's queue. */
  #queued: { readonly group: WaiterGroup; readonly waiter: Waiter } | null = null;

  /** @param args the label and the further arguments of the acquire script */
  constructor(context: Context, resource: Resource, request: ClaimRequest, args: readonly string[]) {
    this.id = context.newId();
    this.#context = context;
    this.#resource = resource;
    this.#description = request.description;
    this.#ttlMs = Math.ceil(request.ttlMs ?? context.ttlMs);
    this.#waiting = request.waiting;
    this.#args = [this.id, String(this.#ttlMs), request.blocking ? "wait" : "try", ...args];
  }

  async acquire(ctx: OperationContext): Promise<Grant | null> {
    const checkMs = this.#ttlMs / 3;
    let listener: Listener | undefined;
    // The listener is disposed in `finally`, because `using` costs about 0.3 µs more on Node 26.
    try {
      for (;;) {
        ctx.throwIfDone();
        listener = new Listener(this.#context.wakeUps, this.id);
        const sentAt = nodeClock.now();
        const reply = await this.#send();
        if (reply === null) return null;
        if (typeof reply === "string") return this.#grant(reply, sentAt);
        const [fence, detail, neverExpires] = reply;
        if (neverExpires === 1) this.#warnOfEndlessWait();
        if (typeof detail === "string") throw mismatch(this.#description, `${detail} permits`, `${this.#args.at(-1)}`);
        const checkAt = nodeClock.now() + Math.min(detail + 1, checkMs);
        const { group, waiter } = this.#joinGroup(BigInt(fence));
        waiter.renewed(sentAt);
        while (group.first !== waiter && !listener.notified) await listener.next(Infinity, ctx);
        const granted = await listener.next(Math.max(0, checkAt - nodeClock.now()), ctx);
        // A grant expires one TTL after the last renewal was sent. If a third of the TTL has already passed, send
        // another request to extend it first.
        if (granted === fence && nodeClock.now() - this.#renewedAt < checkMs)
          return this.#grant(fence, this.#renewedAt);
      }
    } finally {
      listener?.[Symbol.dispose]();
      this.#leaveGroup();
    }
  }

  release(): Promise<void> {
    const release = this.#release();
    this.#releasing = release.catch(() => undefined);
    return release;
  }

  async lossAtRelease(): Promise<QuorateError | null> {
    return this.#wasNotHolder ? leaseLost(this.#description, "its key was deleted before the release") : null;
  }

  /** Before the release, as when the lock has passed to the next member of a batch, it asks the server. */
  async wasLost(): Promise<boolean> {
    const { holds } = this.#resource;
    if (holds === undefined) return false;
    if (this.#releasing === null) {
      this.#nextCheck ??= this.#check(holds);
      return await this.#nextCheck;
    }
    return this.#wasNotHolder;
  }

  /** The callers of one event-loop iteration share a request. */
  async #check(holds: Script): Promise<boolean> {
    await nextIteration();
    this.#nextCheck = null;
    if (this.#releasing === null) {
      const reply = await this.#context.connection.run(holds, this.#resource.keys, [this.id]).catch(() => null);
      if (reply !== 0) return false;
    }
    // A release may have overtaken the check.
    if (this.#releasing === null) return true;
    await this.#releasing;
    return this.#wasNotHolder;
  }

  async #release(): Promise<void> {
    if (!this.#mayBeStored) return;
    const isFirst = !this.#mayBeReleased;
    this.#mayBeReleased = true;
    try {
      const reply = await this.#context.connection.run(this.#resource.release, this.#resource.keys, [this.id]);
      if (isFirst) this.#wasNotHolder = reply === 0;
    } catch (error) {
      if (isFirst && hasCode(error, "UNAVAILABLE")) this.#mayBeReleased = false;
      throw error;
    }
  }

  async #send(): Promise<AcquireReply> {
    this.pending = this.#context.connection.run(this.#resource.acquire, this.#resource.keys, this.#args);
    try {
      const reply = (await this.pending) as AcquireReply;
      this.#mayBeStored ||= reply !== null;
      return reply;
    } catch (error) {
      this.#mayBeStored ||= hasCode(error, "OUTCOME_UNKNOWN");
      throw error;
    } finally {
      this.pending = null;
    }
  }

  #warnOfEndlessWait(): void {
    logOf(this.#context.clock).warnOnce(
      `${this.#description} waits for the Redis key ${JSON.stringify(this.#resource.keys.at(-1))}, which never expires: if it holds data, give the lock another name; if its holder has crashed, delete it`,
      "QUORATE_REDIS_NO_EXPIRY",
    );
  }

  #joinGroup(fence: bigint): { readonly group: WaiterGroup; readonly waiter: Waiter } {
    if (this.#queued?.waiter.fence === fence) return this.#queued;
    // An entry that the server has dropped joins again at the end, with another token.
    this.#leaveGroup();
    const waiter: Waiter = {
      id: this.id,
      fence,
      renewed: (sentAt) => {
        if (this.#queued?.waiter !== waiter) return;
        this.#renewedAt = sentAt;
        this.#waiting();
      },
    };
    this.#queued = { group: this.#context.waiterGroup(this.#resource.keys[0], this.#ttlMs), waiter };
    this.#queued.group.add(waiter);
    return this.#queued;
  }

  #leaveGroup(): void {
    this.#queued?.group.remove(this.#queued.waiter);
    this.#queued = null;
  }

  #grant(fence: string, sentAt: number): Grant {
    const renew = (ctx: OperationContext, overdue: boolean): Promise<boolean> => this.#renew(ctx, overdue);
    return { fence: BigInt(fence), lease: { ttlMs: this.#ttlMs, sentAt, renew } };
  }

  async #renew(ctx: OperationContext, overdue: boolean): Promise<boolean> {
    const context = this.#context;
    const { renew, keys } = this.#resource;
    const ttlMs = this.#ttlMs;
    const send = async (declared: readonly string[]): Promise<boolean> =>
      (await context.connection.run(renew, declared, [this.id, String(ttlMs)], { ctx, ttlMs, overdue })) === 1;
    const [queue, lock] = keys;
    if (lock !== undefined && context.splitsLockKeys) return await send(keys);
    const holder = { kind: lock === undefined ? "permits" : "lock", key: lock ?? queue, id: this.id, ttlMs } as const;
    if (!overdue && (await context.renewals.renew(holder, ctx))) return true;
    ctx.throwIfDone();
    if (lock === undefined) return await send(keys);
    // With one key, the script can run during a slot migration.
    if (await send([lock])) return true;
    // A sharding proxy routes a script by its first key. If it ignores hash tags, the lock is on the queue's server.
    if (!(await send(keys).catch(() => false))) return false;
    // The two replies also differ if a failover came between them.
    if (await send([lock])) return true;
    context.splitsLockKeys = true;
    logOf(context.clock).warnOnce(
      `${context.connection.name} is a proxy that ignores hash tags, so locks do not exclude native clients. Enable hash tags, which is hash_tag: "{}" in twemproxy, while no lock is held.`,
      "QUORATE_REDIS_SETTINGS",
    );
    return true;
  }
}
