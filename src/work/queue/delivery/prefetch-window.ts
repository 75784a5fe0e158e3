/**
 * Flow control for a queue consumer: counts what it holds, and decides how much more it may claim.
 *
 * A claimed message or message group takes one slot until it is settled or released. A group that waits out a retry
 * delay is parked: it keeps its claim but frees its slot, so that it does not block other messages. So is a suspect that
 * waits for its isolation (`../store/last-attempts.ts`).
 */
import type { Clock } from "../../../environment.ts";
import type { ReceiveBuffer } from "../../handlers/receive-buffer.ts";
import type { Rotation } from "../claims/rotation.ts";
import type { Delivery } from "./delivery.ts";

/**
 * Delay before surplus messages are released, because a garbage collection pause can make fast handlers look slow
 * briefly.
 */
const TRIM_DELAY_MS = 10;
/** Limits the size of a scan, which reads each parked claim, and its message key or group marker. */
export const MAX_PARKED = 10_000;

export interface PrefetchWindowOptions {
  readonly clock: Clock;
  readonly buffer: Pick<ReceiveBuffer<Delivery>, "size" | "hasWaitingReceivers" | "removeNewest">;
  readonly rotation: Pick<Rotation, "recordReleased">;
  /** The initial number of slots. */
  readonly capacity: number;
  readonly visibilityMs: number;
  /** See `ClaimOptions`. */
  readonly claimsInBulk?: boolean | undefined;
  /** Called when a slot is freed or added. */
  readonly onCapacity: () => void;
}

export class PrefetchWindow {
  readonly #options: PrefetchWindowOptions;
  #capacity: number;
  #inFlight = 0;
  #parked = 0;
  /** Set by the first `resize`. From then on the capacity may be exceeded for `TRIM_DELAY_MS`. */
  #isAdaptive = false;
  #isTrimScheduled = false;
  #lastDemandAt = 0;

  constructor(options: PrefetchWindowOptions) {
    this.#options = options;
    this.#capacity = options.capacity;
  }

  get capacity(): number {
    return this.#capacity;
  }

  /** Number of slots in use. */
  get inFlight(): number {
    return this.#inFlight;
  }

  /**
   * Whether the application has not asked for a message for a whole visibility timeout. Messages claimed in this state
   * would only time out in the buffer.
   */
  get isStalled(): boolean {
    const { buffer, clock, visibilityMs } = this.#options;
    return !buffer.hasWaitingReceivers && clock.now() - this.#lastDemandAt >= visibilityMs;
  }

  /** Records that the application asked for a message. */
  recordDemand(): void {
    const { clock, visibilityMs } = this.#options;
    if (visibilityMs !== Number.POSITIVE_INFINITY) this.#lastDemandAt = clock.now();
  }

  /** Returns how many messages to claim now, which is 0 while the application is stalled. */
  claimable(): number {
    const free = Math.max(0, this.#capacity - this.#inFlight);
    return this.isStalled || (this.#options.claimsInBulk === true && this.#options.buffer.size > free) ? 0 : free;
  }

  /** Takes slots for claims that were already made, even beyond the capacity. See `releaseSurplus`. */
  acquire(count: number): void {
    this.#inFlight += count;
  }

  release(): void {
    this.#inFlight -= 1;
    this.#options.onCapacity();
  }

  /** Frees a claim's slot. Returns false, and leaves the slot taken, if too many claims are parked. */
  tryPark(): boolean {
    if (this.#parked >= MAX_PARKED) return false;
    this.#parked += 1;
    this.release();
    return true;
  }

  /** Takes a slot for a parked claim. Returns false, and leaves the claim parked, if none is free. */
  tryUnpark(): boolean {
    if (this.#inFlight >= this.#capacity) return false;
    this.#parked -= 1;
    this.#inFlight += 1;
    return true;
  }

  /** Records that a claim ended while it was parked. */
  removeParked(): void {
    this.#parked -= 1;
  }

  /** Sets the capacity, and releases any surplus after a short delay. */
  resize(capacity: number): void {
    this.#isAdaptive = true;
    if (capacity > this.#capacity) this.#options.onCapacity();
    this.#capacity = capacity;
    this.releaseSurplus();
  }

  /**
   * Returns buffered messages beyond the capacity to the queue, except those in message groups. After the first
   * `resize`, this happens with a delay of `TRIM_DELAY_MS`.
   */
  releaseSurplus(): void {
    const { buffer, clock } = this.#options;
    if (!this.#isAdaptive) return this.#trim();
    if (this.#isTrimScheduled || this.#inFlight <= this.#capacity || buffer.size === 0) return;
    this.#isTrimScheduled = true;
    clock.after(TRIM_DELAY_MS, () => {
      this.#isTrimScheduled = false;
      this.#trim();
    });
  }

  #trim(): void {
    // Releasing a message of a group frees no slot: this consumer keeps the group and would deliver the message again.
    const surplus = this.#options.buffer.removeNewest(this.#inFlight - this.#capacity, ({ key }) => key === null);
    for (const delivery of surplus) {
      this.#options.rotation.recordReleased(delivery.messageId);
      void delivery.unused().catch(() => undefined);
    }
  }
}

/** The slot that one claim has acquired in a window, if the claim may be parked. */
export class PrefetchSlot {
  readonly #window: PrefetchWindow;
  #isParked = false;

  constructor(window: PrefetchWindow) {
    this.#window = window;
  }

  get isParked(): boolean {
    return this.#isParked;
  }

  /** Has no effect if too many claims are parked. */
  park(): void {
    this.#isParked ||= this.#window.tryPark();
  }

  /** Returns whether the claim has a slot afterwards. */
  tryUnpark(): boolean {
    this.#isParked &&= !this.#window.tryUnpark();
    return !this.#isParked;
  }

  /** Call it once, when the claim has ended. */
  release(): void {
    if (this.#isParked) this.#window.removeParked();
    else this.#window.release();
  }
}
