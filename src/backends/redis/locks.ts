/**
 * Locks. Contenders of one client that arrive together form a batch, which has one entry in the server's queue and one
 * fencing token per member. The lock passes between members without a request. A batch takes no members once its
 * request is sent, so no contender overtakes an earlier waiter of another client.
 */

import type { OperationContext } from "../../client/context/operation-context.ts";
import type { Claim, ClaimRequest, Grant, LockDriver } from "../../client/drivers/driver.ts";
import { keyReplaced } from "../../client/drivers/errors.ts";
import { nextIteration, nodeClock } from "../../shared/node/clock.ts";
import { readContenders } from "./contenders.ts";
import type { Context } from "./context.ts";
import { lockKeys } from "./keys.ts";
import { QueueEntry, type Resource } from "./queue-entry.ts";
import { LOCK_CONTENDERS } from "./scripts/contenders.ts";
import { ACQUIRE_LOCK, HOLDS_LOCK, RELEASE_LOCK, RENEW_LOCK } from "./scripts/lock.ts";

const MAX_BATCH_SIZE = 256;
/**
 * When the lock passes within a batch, a grant older than this is confirmed with the server again, in case the key was
 * deleted or lost.
 */
const CONFIRMATION_MS = 5;

/** The locks of one client. */
export class Locks {
  readonly #context: Context;
  /** The newest batch of each name, until its last member leaves. */
  readonly #batches = new Map<string, Batch>();
  /** The newest release in flight for each name. */
  readonly #releases = new Map<string, Promise<void>>();

  constructor(context: Context) {
    this.#context = context;
  }

  driver(name: string): LockDriver {
    const { queue, lock } = lockKeys(this.#context.connection.keyPrefix, name);
    const resource: Resource = {
      keys: [queue, lock],
      acquire: ACQUIRE_LOCK,
      renew: RENEW_LOCK,
      release: RELEASE_LOCK,
      holds: HOLDS_LOCK,
    };
    return {
      claim: (request) => this.#claim(name, resource, request),
      contenders: () => readContenders(this.#context.connection, LOCK_CONTENDERS, resource.keys),
    };
  }

  #claim(name: string, resource: Resource, request: ClaimRequest): Claim {
    const createEntry = (size: number, waiting: () => void): QueueEntry =>
      new QueueEntry(this.#context, resource, { ...request, waiting }, [request.value, String(size)]);
    if (!request.blocking) return createEntry(1, request.waiting);
    const newest = this.#batches.get(name);
    if (newest?.accepts(request)) return newest.join(request);
    const batch: Batch = new Batch(request, newest && this.#collect(name, newest), createEntry, (entry) => {
      if (this.#batches.get(name) === batch) this.#batches.delete(name);
      const release = entry?.release();
      return release !== undefined && this.#batches.has(name) ? this.#track(name, release) : release;
    });
    this.#batches.set(name, batch);
    return batch.join(request);
  }

  /**
   * Resolves when the batch after `previous` may send its request. Ignores failures of the earlier requests, which
   * their own callers handle.
   */
  async #collect(name: string, previous: Batch): Promise<void> {
    await previous.queued();
    await nextIteration();
    // Wait for a release in flight, because its caller often contends for the lock again and can then join this batch.
    // Otherwise batches would shrink by one member in each round.
    await this.#releases.get(name)?.then(nextIteration, () => undefined);
  }

  #track(name: string, release: Promise<void>): Promise<void> {
    this.#releases.set(name, release);
    return release.finally(() => {
      if (this.#releases.get(name) === release) this.#releases.delete(name);
    });
  }
}

interface Member {
  readonly index: number;
  readonly waiting: () => void;
  wake: (() => void) | null;
}

/**
 * Local contenders that share one entry in the server's queue. Only the first member uses the entry. When it leaves,
 * the next member inherits the entry, whether it is waiting or granted.
 */
class Batch {
  readonly #label: string;
  readonly #ttlMs: number | undefined;
  readonly #collecting: Promise<void> | undefined;
  readonly #createEntry: (size: number, waiting: () => void) => QueueEntry;
  readonly #onEmpty: (entry: QueueEntry | undefined) => Promise<void> | undefined;
  readonly #members: Member[] = [];
  #size = 0;
  #entry: QueueEntry | undefined;
  #grant: Grant | null = null;
  #confirmedAt = Number.NEGATIVE_INFINITY;

  /**
   * @param collecting delays the batch's request so that more contenders can join; undefined for an uncontended
   * acquisition
   */
  constructor(
    { value, ttlMs }: ClaimRequest,
    collecting: Promise<void> | undefined,
    createEntry: (size: number, waiting: () => void) => QueueEntry,
    onEmpty: (entry: QueueEntry | undefined) => Promise<void> | undefined,
  ) {
    this.#label = value;
    this.#ttlMs = ttlMs;
    this.#collecting = collecting;
    this.#createEntry = createEntry;
    this.#onEmpty = onEmpty;
  }

  accepts({ value, ttlMs }: ClaimRequest): boolean {
    return this.#entry === undefined && this.#size < MAX_BATCH_SIZE && value === this.#label && ttlMs === this.#ttlMs;
  }

  /** Resolves when the request that joins the server's queue has settled. */
  async queued(): Promise<void> {
    await this.#collecting;
    await this.#entry?.pending?.catch(() => undefined);
  }

  join({ waiting, description }: ClaimRequest): Claim {
    const member: Member = { index: this.#size++, waiting, wake: null };
    this.#members.push(member);
    return {
      acquire: (ctx) => this.#acquire(member, ctx),
      release: () => this.#leave(member),
      lossAtRelease: async () => ((await this.#entry?.wasLost()) === true ? keyReplaced(description) : null),
    };
  }

  async #acquire(member: Member, ctx: OperationContext): Promise<Grant | null> {
    if (this.#members[0] !== member) {
      const { promise, resolve } = Promise.withResolvers<void>();
      member.wake = resolve;
      await ctx.race(promise);
    }
    if (this.#entry === undefined && this.#collecting !== undefined) await ctx.race(this.#collecting);
    this.#entry ??= this.#createEntry(this.#size, () => this.#reportWaiting());
    if (nodeClock.now() - this.#confirmedAt > CONFIRMATION_MS) {
      const isFirstGrant = this.#grant === null;
      this.#grant = await this.#entry.acquire(ctx);
      this.#confirmedAt = nodeClock.now();
      // The other members now wait for the first.
      if (this.#size > 1 && isFirstGrant) this.#reportWaiting();
    }
    return this.#grant && { fence: this.#grant.fence + BigInt(member.index), lease: this.#grant.lease };
  }

  #reportWaiting(): void {
    for (const { waiting } of this.#members) waiting();
  }

  async #leave(member: Member): Promise<void> {
    const position = this.#members.indexOf(member);
    if (position >= 0) this.#members.splice(position, 1);
    const next = this.#members[0];
    if (next !== undefined) return next.wake?.();
    await this.#onEmpty(this.#entry);
  }
}
