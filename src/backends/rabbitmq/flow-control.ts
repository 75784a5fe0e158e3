/**
 * Keeps prefetched messages from reaching the broker's consumer timeout, which runs from the delivery and which a client
 * cannot read. A timeout would abort the running handlers too.
 *
 * A throttled consumer fetches only what the application can start at once. A processor begins that way, and any
 * consumer returns to it when its buffer stops moving. A message that is settled quickly ends the throttling.
 */
import { nodeClock } from "../../shared/node/clock.ts";
import type { Subscription } from "./subscription.ts";

const TICK_MS = 250;
/** A buffer whose oldest message is not taken for this long has stopped moving. */
const STALL_MS = 1_000;
const FAST_MS = 250;
/** The part of the consumer timeout for which a message may wait in the buffer. */
const WAIT_SHARE = 1 / 6;

export interface FlowHost {
  /** The prefetch count while not throttled. */
  prefetch(): number;
  /** The number of unsettled messages that the application can work on now, or 0 if it is not asking for more. */
  demand(): number;
  /** Whether the consumer has paused deliveries for its own reasons. */
  isSuspended(): boolean;
  /** Whether the application takes buffered messages in batches or by polling, so that they wait by design. */
  expectsBuffer(): boolean;
  oldestBuffered(): { readonly receivedAt: number } | undefined;
  /** Moves the buffered messages to the back of the queue. Returns false if the broker refused any. */
  giveBackBuffered(): Promise<boolean>;
}

export class FlowControl implements Disposable {
  readonly #subscription: Subscription;
  readonly #host: FlowHost;
  /** How long a message may wait in the buffer. */
  #maxWaitMs: number;
  readonly #timer = setInterval(() => this.#tick(), TICK_MS).unref();
  #isThrottled = false;
  #isReleasing = false;
  #oldest: { readonly message: object | undefined; readonly since: number } = { message: undefined, since: 0 };

  constructor(subscription: Subscription, host: FlowHost, consumerTimeoutMs: number) {
    this.#subscription = subscription;
    this.#host = host;
    this.#maxWaitMs = WAIT_SHARE * consumerTimeoutMs;
  }

  start(isThrottled: boolean): Promise<void> {
    this.#isThrottled = isThrottled;
    return this.#subscription.start(isThrottled ? Math.max(1, this.#host.demand()) : this.#host.prefetch());
  }

  /** Resumes paused deliveries with a single message. */
  resume(): void {
    this.#isThrottled = true;
    this.#subscription.allowOneMore();
  }

  /** Call it when the prefetch count or the demand may have changed. */
  adjust(): void {
    if (!this.#isThrottled) this.#subscription.resize(this.#host.prefetch());
    else if (!this.#isReleasing && !this.#host.isSuspended()) this.#subscription.allow(this.#host.demand());
  }

  onSettled(receivedAt: number): void {
    if (!this.#isThrottled || this.#isReleasing) return;
    const prefetch = this.#host.prefetch();
    const isFast = nodeClock.now() - receivedAt < Math.min(FAST_MS, this.#maxWaitMs / prefetch);
    if (isFast && this.#subscription.widen(prefetch)) this.#isThrottled = false;
  }

  [Symbol.dispose](): void {
    clearInterval(this.#timer);
  }

  #tick(): void {
    const [message, now] = [this.#host.oldestBuffered(), nodeClock.now()];
    if (message !== this.#oldest.message) this.#oldest = { message, since: now };
    if (message === undefined || this.#isReleasing || this.#host.isSuspended()) return;
    const isOverdue = now - message.receivedAt > this.#maxWaitMs;
    const hasStalled = !this.#isThrottled && !this.#host.expectsBuffer() && now - this.#oldest.since >= STALL_MS;
    // If this fails, the subscription has ended.
    if (isOverdue || hasStalled) this.#release(isOverdue).catch(() => undefined);
  }

  async #release(isOverdue: boolean): Promise<void> {
    this.#isThrottled = true;
    this.#isReleasing = true;
    try {
      await this.#subscription.pause();
      // Behind a backlog the messages would lose their order, so they are given back only to avoid a timeout.
      if (!isOverdue && (await this.#subscription.backlog()) > 0) return;
      if (!this.#host.isSuspended() && !(await this.#host.giveBackBuffered())) this.#maxWaitMs = Infinity;
    } finally {
      this.#isReleasing = false;
      this.adjust();
    }
  }
}
