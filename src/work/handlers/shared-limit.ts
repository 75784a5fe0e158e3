/**
 * A limit on the running tasks of several workers in one process. A worker takes slots between its scan and its claim,
 * so an idle worker has none, and a worker without one leaves its tasks to other processes.
 *
 *     a scan finds tasks ─▶ reserve ─▶ claim ─▶ start ─▶ the handler ends or suspends ─▶ the slot is free
 *              ▲               └─ no free slot ─▶ wait queue ─┐
 *              └──────────────── granted one slot ◀───────────┘
 */
import { checkOptions, NOT_OPTIONS, type Rule, required, STRICT } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";

/** Options of `new SharedLimit()`. */
export interface SharedLimitOptions {
  /** Maximum number of tasks that the workers run together. A batch counts as one. */
  readonly concurrency: number;
}

interface Pool {
  free: number;
  /** The workers that have found a task and no slot, oldest first. Empty while a slot is free. */
  readonly waiting: Set<SharedSlots>;
  /** The batch workers that have a slot. */
  readonly batching: Set<SharedSlots>;
  /** How many grants in a row have led to no claim. */
  unusedGrants: number;
}

/**
 * Limits the running tasks of several workers in one process, across task types. Each keeps its own `concurrency` too.
 *
 * Waiting workers get one slot each, in turn. A batch that is filling starts early if another worker needs a slot.
 * Workers do not prefetch or start tasks eagerly, so very short tasks have a lower throughput.
 *
 * @example
 * ```ts
 * const sharedLimit = new SharedLimit({ concurrency: 8 });
 * q.tasks.define("resize", async (file: string) => `${file}.small`).start({ concurrency: 8, sharedLimit });
 * ```
 */
export class SharedLimit {
  readonly concurrency: number;
  readonly #pool: Pool;
  readonly #types = new Set<string>();

  static {
    Object.defineProperty(this.prototype, NOT_OPTIONS, { value: true });
  }

  /** @throws QuorateError `INVALID_ARGUMENT` */
  constructor(options: SharedLimitOptions) {
    const spec = { concurrency: required(is.integer(1)), [STRICT]: true } as const;
    this.concurrency = checkOptions("new SharedLimit", options, spec).concurrency;
    this.#pool = { free: this.concurrency, waiting: new Set(), batching: new Set(), unusedGrants: 0 };
  }

  /** @internal */
  slotsFor(type: string, concurrency: number, batchSize = 1): SharedSlots {
    this.#types.add(type);
    return new SharedSlots(this.#pool, concurrency, batchSize);
  }

  /** @internal Whether a worker of the type was started with this limit. */
  covers(type: string): boolean {
    return this.#types.has(type);
  }
}

export const sharedLimitOption: Rule = is.objectWith("a limit from new SharedLimit({ concurrency })", "slotsFor");

/** One worker's part of a `SharedLimit`. A slot covers one running handler, or the claimed messages for one. */
export class SharedSlots {
  /** The most slots that the worker can use. */
  concurrency: number;
  /** Whether the latest scan has found messages but no slot, and nothing has changed that since. */
  isBlocked = false;
  onUnblocked: (() => void) | undefined;
  /** Called when `tryStart` or `isWanted` may have become true. */
  onBatchDue: (() => void) | undefined;
  readonly #pool: Pool;
  readonly #batchSize: number;
  /** The claims whose handlers have not started, by message ID. */
  readonly #unstarted = new Map<string, object>();
  #held = 0;
  #running = 0;
  /** The number of messages that the claim in flight may add. */
  #reserved = 0;
  #isGranted = false;

  constructor(pool: Pool, concurrency: number, batchSize: number) {
    this.#pool = pool;
    this.concurrency = concurrency;
    this.#batchSize = batchSize;
  }

  /** Whether a worker waits for a slot, so that a batch should not keep one while it fills. */
  get isWanted(): boolean {
    return this.#pool.waiting.size > 0;
  }

  /** Returns how many of `count` messages may be claimed, which replaces an earlier reservation. `endClaim` must follow. */
  reserve(count: number): number {
    const pool = this.#pool;
    // Refilling a batch must not keep its slot from the workers that wait.
    const mayClaim = !this.isWanted || this.#isGranted || this.#reserved > 0;
    const slots = mayClaim ? Math.min(this.concurrency, this.#held + pool.free) - this.#running : 0;
    this.#reserved = Math.max(0, Math.min(count, slots * this.#batchSize - this.#unstarted.size));
    this.isBlocked = this.#reserved === 0;
    if (this.isBlocked) {
      this.#isGranted = false;
      this.#releaseUnused();
      this.#enqueue();
    } else this.#take(Math.max(0, Math.min(pool.free, this.#needed - this.#held)));
    return this.#reserved;
  }

  /** Counts a claim until its handler starts, or the returned function is called. */
  add(messageId: string): () => void {
    const remove = (): void => {
      if (this.#unstarted.get(messageId) !== remove) return;
      this.#unstarted.delete(messageId);
      this.#onFreed();
    };
    this.#unstarted.set(messageId, remove);
    return remove;
  }

  /** Like `add`, for a claim without a reservation. Returns undefined if no slot is free. */
  tryAdd(messageId: string): (() => void) | undefined {
    const remove = this.add(messageId);
    if (this.#needed > Math.min(this.concurrency, this.#held + this.#pool.free)) {
      this.#unstarted.delete(messageId);
      return undefined;
    }
    this.#take(Math.max(0, this.#needed - this.#held));
    return remove;
  }

  /** Frees what a scan has not used. Call it after `add`. */
  endClaim(claimed: number): void {
    const pool = this.#pool;
    if (this.#isGranted) pool.unusedGrants = claimed > 0 ? 0 : pool.unusedGrants + 1;
    // Other processes have taken the tasks. The waiting workers check together, instead of each holding the slot for a scan.
    if (this.#isGranted && pool.unusedGrants % 8 === 2) for (const other of pool.waiting) other.#unblock();
    this.withdraw();
  }

  /** Leaves the wait queue, and frees the slots that no claim uses. */
  withdraw(): void {
    this.#pool.waiting.delete(this);
    this.isBlocked = this.#isGranted = false;
    const hadClaim = this.#reserved > 0;
    this.#reserved = 0;
    this.#releaseUnused();
    // A batch that resumes its wait wakes the fetch loop, so an unconditional call would make both spin.
    if (hadClaim) this.onBatchDue?.();
  }

  /** Moves claims to a running handler, until `end`. A single message always has a slot. */
  start(messages: readonly { readonly messageId?: string }[]): void {
    for (const { messageId = "" } of messages) this.#unstarted.delete(messageId);
    this.#running += 1;
  }

  /** Like `start`, for a batch. The messages of one slot may form several batches, as retries do. */
  tryStart(messages: readonly { readonly messageId?: string }[]): boolean {
    // The claim in flight needs a slot too.
    const spare = this.#held - this.#running - Math.sign(this.#reserved);
    if (spare <= 0 && (this.#reserved > 0 || this.#pool.free === 0)) return false;
    if (spare <= 0) this.#take(1);
    this.start(messages);
    return true;
  }

  end(): void {
    this.#running -= 1;
    this.#onFreed();
    this.onBatchDue?.();
  }

  get #needed(): number {
    const slots = this.#running + Math.ceil((this.#unstarted.size + this.#reserved) / this.#batchSize);
    return slots + Number(this.#isGranted && this.#reserved === 0);
  }

  #take(count: number): void {
    this.#held += count;
    this.#pool.free -= count;
    if (this.#held > 0 && this.#batchSize > 1) this.#pool.batching.add(this);
    else this.#pool.batching.delete(this);
  }

  #onFreed(): void {
    this.#releaseUnused();
    if (this.isBlocked) this.#enqueue();
  }

  /** A worker that uses its whole concurrency stays blocked, and joins the wait queue when one of its handlers ends. */
  #enqueue(): void {
    const { waiting, batching } = this.#pool;
    if (this.#held >= this.concurrency) return;
    waiting.add(this);
    this.#grant();
    if (this.isWanted) for (const other of batching) other.onBatchDue?.();
  }

  #releaseUnused(): void {
    this.#take(Math.min(0, this.#needed - this.#held));
    this.#grant();
  }

  #grant(): void {
    const pool = this.#pool;
    for (const next of pool.waiting) {
      if (pool.free === 0) return;
      pool.waiting.delete(next);
      next.#take(1);
      next.#isGranted = true;
      next.#unblock();
    }
  }

  #unblock(): void {
    this.isBlocked = false;
    this.onUnblocked?.();
  }
}
