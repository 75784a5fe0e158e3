/** Keeps a subscription open through outages, and dead-letters the messages that no handler should receive. */

import { BrokerConsumer } from "../../brokers/consumer.ts";
import { decodeBody } from "../../brokers/encoding.ts";
import { MAX_SEALED_REASON_BYTES } from "../../brokers/encrypted-names.ts";
import { retryDelayMs } from "../../client/connection/retry-policy.ts";
import { hasCode } from "../../client/context/operation-context.ts";
import { Activity } from "../../client/drivers/policy/failure-policy.ts";
import type { Codec } from "../../client/kv/codec.ts";
import { encryptionOf } from "../../client/kv/encryption.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import { nodeRandom } from "../../shared/node/random.ts";
import { outsideTrace } from "../../shared/tracing/context.ts";
import type { ReceiveOptions } from "../../work/api/interfaces.ts";
import { endsDelivery } from "../../work/checks/errors.ts";
import {
  isKeyMissing,
  MISSING_KEY_DELAY_MS,
  sealReason,
  warnKeyMissing,
} from "../../work/encryption/message-encryption.ts";
import { HandlerState } from "../../work/handlers/handler-state.ts";
import { MessageFailures } from "../../work/handlers/message-failures.ts";
import type { QueueContext } from "./context.ts";
import { clientClosed, requestError, warnAbout } from "./errors.ts";
import { FlowControl, type FlowHost } from "./flow-control.ts";
import { RabbitMessage } from "./message.ts";
import type { Delivered } from "./mover.ts";
import {
  attemptOf,
  hasLeftDelayQueue,
  messageIdOf,
  pendingReasonOf,
  remainingDelayOf,
  wasInterrupted,
} from "./properties.ts";
import { watchForStarvation } from "./starvation.ts";
import { Subscription } from "./subscription.ts";

/** AMQP's prefetch count has 16 bits. */
const MAX_PREFETCH = 65_535;
const RESUBSCRIBE = { baseMs: 250, maxMs: 2_000 };
/** A new subscription counts as a recovery once it has lasted this long. */
const STABLE_MS = 1_000;
/** A message that leaves the delay queues this much too early is reported. */
const EARLY_MS = 1_000;

export interface ConsumerSettings<T> {
  readonly codec: Codec<never, T>;
  readonly attempts: number;
  readonly prefetch: number;
  /** The number of handlers of a processor, or null if the application receives the messages itself. */
  readonly concurrency: number | null;
}

export class RabbitConsumer<T> extends BrokerConsumer<RabbitMessage<T>> {
  readonly failures: MessageFailures;
  readonly #context: QueueContext;
  readonly #settings: ConsumerSettings<T>;
  /** The operations in flight that move a message back to the queue or to the dead-letter queue. */
  readonly #moves = new Set<Promise<unknown>>();
  #subscription: Subscription | null = null;
  #flow: FlowControl | null = null;
  #prefetch: number;
  /** The broker's consumer timeout, once it has been exceeded. */
  #timeoutMs: number | null = null;
  #hasSubscribed = false;
  #lastReceive: ReceiveOptions | undefined;
  #isolated: RabbitMessage<T> | null = null;
  #isolating: Promise<void> = Promise.resolve();

  constructor(context: QueueContext, settings: ConsumerSettings<T>) {
    super();
    const { broker, description } = context;
    this.failures = new MessageFailures(
      broker.handlers.get(description, () => new HandlerState(broker.progress.clock, description)),
    );
    this.#context = context;
    this.#settings = settings;
    this.#prefetch = Math.min(settings.prefetch, MAX_PREFETCH);
  }

  get isProcessor(): boolean {
    return this.#settings.concurrency !== null;
  }

  override receive(given?: ReceiveOptions): Promise<readonly RabbitMessage<T>[]> {
    this.#lastReceive = given;
    return super.receive(given);
  }

  aim(prefetch: number): void {
    this.#prefetch = Math.min(prefetch, MAX_PREFETCH);
    this.#flow?.adjust();
  }

  protected start(): void {
    this.#context.broker.beforeClose.add(this.#shutDown);
    outsideTrace(() => this.#run()).catch((error: unknown) => this.fail(error));
  }

  protected async stop(unused: readonly RabbitMessage<T>[]): Promise<void> {
    for (const message of unused) this.#returnToQueue(message.delivered);
    await this.#whileConnected(this.#isolating.then(() => this.#pause()));
  }

  protected async release(): Promise<void> {
    if (this.#subscription !== null) await this.#whileConnected(this.#subscription.close());
    this.#context.broker.beforeClose.delete(this.#shutDown);
  }

  protected override onCapacity(message: RabbitMessage<T>): void {
    if (this.#isolated === null) return this.#flow?.onSettled(message.receivedAt);
    if (this.#isolated.held) return;
    this.#isolated = null;
    // The next message may need isolation too.
    this.#flow?.resume();
  }

  protected override onWait(): void {
    if (!this.isProcessor) this.#flow?.adjust();
  }

  readonly #shutDown = async (): Promise<void> => {
    await this.interrupt(clientClosed(), this.#settings.attempts);
    await this.close();
  };

  async #run(): Promise<void> {
    const { broker, topology, description } = this.#context;
    using ctx = broker.callContext(description);
    using activity = new Activity(broker.progress, description, "longRunning");
    const random = nodeRandom();
    for (let failures = 1; !this.closing; failures++) {
      const error = requestError(description, await this.#consume(activity).catch((cause: unknown) => cause));
      this.#isolated = null;
      this.loseAll();
      if (this.closing) return;
      // An operator who deletes a queue may be about to declare it again.
      if (!activity.shouldRetry(error) && !(this.#hasSubscribed && hasCode(error, "NOT_FOUND"))) throw error;
      if (activity.lastError === null) failures = 1;
      activity.failed(error);
      topology.invalidate();
      await ctx.sleep(retryDelayMs(RESUBSCRIBE, failures, random));
    }
  }

  /** Subscribes to the queue, and returns the reason when the subscription has ended. */
  async #consume(activity: Activity): Promise<unknown> {
    const context = this.#context;
    const { broker, topology, layout } = context;
    const connecting = topology.ensureConsumable().then(() => broker.connection());
    const connection = await broker.watch(activity, connecting);
    const channel = await broker.watch(activity, connection.channel());
    const subscription: Subscription = new Subscription(channel, layout.main, (raw) =>
      this.#accept({ context, subscription, raw, consumer: this, sealReason: this.#sealReason }),
    );
    connection.users++;
    void subscription.ended.then(() => connection.users--);
    if (this.closing) return await subscription.abort();
    using flow = new FlowControl(subscription, this.#flowHost, this.#timeoutMs ?? broker.consumerTimeoutMs);
    this.#subscription = subscription;
    this.#flow = flow;
    try {
      await broker.watch(activity, connection.guard(flow.start(this.isProcessor || this.#timeoutMs !== null)));
    } catch (error) {
      void subscription.abort();
      throw error;
    }
    watchForStarvation(broker, connection, subscription, layout.main);
    if (!this.#hasSubscribed) activity.progressed();
    this.#hasSubscribed = true;
    const stable = nodeClock.after(STABLE_MS, () => activity.progressed());
    await subscription.ended;
    stable.cancel();
    void this.#detectTimeout(subscription);
    // A channel's reply code describes the delivery, so it must not be classified as that of a request.
    return new Error(subscription.failure?.message ?? "the connection was lost");
  }

  /** Warns if the broker's consumer timeout ended the subscription, and makes the next ones start throttled. */
  async #detectTimeout({ failure, wasCancelledWhileBusy }: Subscription): Promise<void> {
    const { broker, topology, layout, description } = this.#context;
    const timeout = /acknowledgement .* timed out\. Timeout value used: (\d+)/.exec(failure?.message ?? "")?.[1];
    let problem = `exceeded the broker's consumer timeout of ${timeout} ms`;
    if (timeout === undefined) {
      // A cancellation has no reason. Its other usual cause is a deleted queue.
      if (!wasCancelledWhileBusy || (await topology.count(layout.main).catch(() => null)) === null) return;
      problem = "was cancelled by the broker, probably for exceeding its consumer timeout";
    }
    this.#timeoutMs = Number(timeout ?? this.#timeoutMs ?? broker.consumerTimeoutMs);
    const remedy = "raise consumer_timeout, or settle them sooner";
    warnAbout(
      this.#context.broker.progress.clock,
      `a consumer of ${description}`,
      `${problem}, so its messages are delivered again: ${remedy}`,
    );
  }

  readonly #flowHost: FlowHost = {
    prefetch: () => this.#prefetch,
    demand: () => {
      const { concurrency } = this.#settings;
      if (concurrency !== null) return Math.min(concurrency, this.#prefetch);
      if (this.waiting === 0) return 0;
      // Growing in powers of two keeps the number of AMQP consumers small.
      const wanted = this.held + Math.max(this.waiting, this.#batchSize());
      return Math.min(2 ** Math.ceil(Math.log2(wanted)), this.#prefetch);
    },
    isSuspended: () => this.closing || this.#isolated !== null,
    expectsBuffer: () => this.#batchSize() > 1 || this.#lastReceive?.timeoutMs === 0,
    oldestBuffered: () => this.oldestBuffered,
    giveBackBuffered: async () => {
      const moving = Promise.all(this.takeBuffered().map((message) => this.#giveBack(message)));
      this.#track(moving);
      return !(await moving).includes(false);
    },
  };

  #batchSize(): number {
    return Number(this.#lastReceive?.max) || 1;
  }

  async #giveBack(message: RabbitMessage<T>): Promise<boolean> {
    let isKept = false;
    try {
      if (await this.#context.mover.tryGiveBack(message.delivered)) return true;
      isKept = message.held && this.push(message);
      if (!isKept) this.#returnToQueue(message.delivered);
      return false;
    } finally {
      if (!isKept) message.lose();
    }
  }

  #accept(delivered: Delivered): void {
    const { raw, subscription } = delivered;
    const { mover, description } = this.#context;
    mover.restoreDeliveryCount(raw);
    const delayMs = remainingDelayOf(raw);
    if (delayMs === 0) return this.#admit(delivered);
    if (delayMs > EARLY_MS && hasLeftDelayQueue(raw)) {
      const cause = "a message-ttl or max-length policy applies to quorate.* queues, or the clients' clocks differ";
      warnAbout(
        this.#context.broker.progress.clock,
        description,
        `received a delayed message early, and delays it again: ${cause}`,
      );
    }
    const isWanted = (): boolean => subscription.isOpen && !this.#flowHost.isSuspended();
    const admit = (isHeld: boolean): void => (isHeld && subscription.isOpen ? this.#admit(delivered) : undefined);
    this.#track(mover.postpone(delivered, delayMs, isWanted).then(admit));
  }

  #admit(delivered: Delivered): void {
    if (this.closing || this.#isolated !== null) return this.#returnToQueue(delivered);
    const { raw } = delivered;
    const { codec, attempts } = this.#settings;
    const attempt = attemptOf(raw);
    const pending = pendingReasonOf(raw);
    if (pending !== undefined)
      return this.#track(this.#context.mover.deadLetter(delivered, attempt - 1, pending, false));
    if (attempt > attempts) {
      const reason = `delivered ${attempt - 1} times and never acknowledged`;
      return this.#giveUp(delivered, attempt - 1, reason);
    }
    const decoded = decodeBody(codec, raw.content);
    if ("error" in decoded && isKeyMissing(decoded.error)) {
      warnKeyMissing(this.#context.broker.progress.clock, this.#context.description, decoded.error);
      return this.#track(this.#context.mover.giveBack(delivered, MISSING_KEY_DELAY_MS));
    }
    if ("reason" in decoded) return this.#giveUp(delivered, attempt, decoded.reason, decoded.error);
    const message = new RabbitMessage(delivered, decoded.value);
    // Isolation is not possible with `receive`, whose caller may need more messages before it settles one.
    if (this.isProcessor && attempt + 1 > attempts && wasInterrupted(raw)) {
      this.#isolating = this.#isolate(message);
      return;
    }
    this.push(message);
    if (this.isProcessor) this.#flow?.adjust();
  }

  /**
   * Processes a message with no other message in flight. A crash costs every prefetched message an attempt, so a poison
   * message would otherwise cause the others to be dead-lettered too.
   */
  async #isolate(message: RabbitMessage<T>): Promise<void> {
    const { subscription } = message.delivered;
    this.#isolated = message;
    await this.#pause();
    await subscription.sync();
    if (subscription.isOpen && !this.push(message)) this.#returnToQueue(message.delivered);
  }

  async #pause(): Promise<void> {
    await this.#subscription?.pause();
    while (this.#moves.size > 0) await Promise.all(this.#moves);
  }

  #returnToQueue(delivered: Delivered): void {
    const giveBack = (): Promise<void> => this.#context.mover.giveBack(delivered, remainingDelayOf(delivered.raw));
    // Pause first: a copy that is in flight to this consumer when it is cancelled would lose an attempt too.
    this.#track(delivered.subscription.pause().then(giveBack));
  }

  /** Dead-letters a message without delivering it, and reports it. */
  #giveUp(delivered: Delivered, attempts: number, reason: string, error?: unknown): void {
    const report = (): void => this.failures.deadLettered(messageIdOf(delivered.raw), attempts, reason, error);
    this.#track(this.#context.mover.deadLetter(delivered, attempts, this.#sealReason(reason), false).then(report));
  }

  readonly #sealReason = (reason: string): string =>
    sealReason(encryptionOf(this.#settings.codec), reason, MAX_SEALED_REASON_BYTES);

  #track(moving: Promise<unknown>): void {
    const tracked = moving
      .catch((error: unknown) => (endsDelivery(error) ? undefined : this.fail(error)))
      .finally(() => this.#moves.delete(tracked));
    this.#moves.add(tracked);
  }

  /**
   * Waits for `work` only while the subscription is open, so that an outage does not block closing. The broker
   * redelivers any unsettled messages.
   */
  async #whileConnected(work: Promise<void>): Promise<void> {
    const { broker, description } = this.#context;
    using ctx = broker.context(description, { timeoutMs: broker.requestTimeoutMs });
    await ctx.race(Promise.race([work, this.#subscription?.ended])).catch(() => undefined);
  }
}
