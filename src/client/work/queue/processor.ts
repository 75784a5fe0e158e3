/** Runs concurrent handlers on a queue, and acknowledges, retries or dead-letters each message. */

import type { QuorateError } from "../../../errors.ts";
import { addedLater, checkOptions, MISPLACED, type Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { retryDelayMs } from "../../connection/retry-policy.ts";
import type { CallOptions } from "../../connection/store.ts";
import { type BackgroundHost, endedPromise } from "../../context/background.ts";
import { type HandlerPool, runInCallerScope } from "../../context/caller-scope.ts";
import { reasonOf } from "../../context/error-message.ts";
import { outsideHoldScope } from "../../context/hold-scope.ts";
import { hasCode, OperationContext } from "../../context/operation-context.ts";
import { snoozeDelayOf } from "../../context/snooze.ts";
import type { Destination } from "../../telemetry/attributes.ts";
import { type Carrier, traceBatch } from "../../telemetry/tracing.ts";
import { builtIn } from "../added-members.ts";
import { BATCH, type BatchOptions, type BatchSettings } from "../batches/options.ts";
import { outcomesOf, warnAboutSplit } from "../batches/results.ts";
import { type Batchable, runBatches } from "../batches/run-batches.ts";
import { endsDelivery } from "../errors.ts";
import { type HandlerRetry, handlerRetry, handlerRetryDelayMs, warnBadDelay } from "../handler-retry.ts";
import type { MessageFailed, MessageFailures } from "../message-failures.ts";
import { isNonRetryableError } from "../non-retryable.ts";
import type { ReceiveBuffer } from "../receive-buffer.ts";
import { Settlements } from "../settlements.ts";
import type { AttemptFilter } from "../shutdown.ts";
import type { Startable } from "../starts.ts";
import { monitorDrain } from "../wait-causes.ts";
import { AdaptivePrefetch } from "./adaptive-prefetch.ts";
import type { ConsumerOptions } from "./consumer.ts";
import type { Delivery } from "./delivery.ts";

export interface ProcessorOptions extends ConsumerOptions {
  /** Maximum number of concurrent handlers; default 1. */
  readonly concurrency?: number;
  /** The backoff between attempts: a policy, or a function that returns each delay. */
  readonly retry?: HandlerRetry;
  /** Drains this client's earlier processors of the queue or group, such as one that a hot reload left running. */
  readonly replace?: boolean;
}

export const PROCESSING: Spec<Omit<ProcessorOptions, keyof ConsumerOptions>> = {
  concurrency: is.integer(1),
  retry: handlerRetry,
  replace: addedLater(is.boolean),
  [MISPLACED]: { attempts: "set attempts in the options of the queue or consumer group" },
};

/** Options of `Queue.processBatch`. */
export interface BatchProcessorOptions
  extends BatchOptions,
    Pick<ProcessorOptions, "retry" | "visibilityMs" | "pollMs"> {}

export const BATCH_PROCESSING: Spec<Omit<BatchProcessorOptions, keyof ConsumerOptions>> = {
  ...BATCH,
  retry: handlerRetry,
};

/** The handler of `processBatch`. */
interface Batching<Message> {
  readonly handle: (messages: readonly Message[]) => unknown;
  readonly settings: BatchSettings;
  readonly destination: Destination;
}

/** A message of a queue or topic in the store. */
type BatchMessage = Startable & Batchable & Controlled & { readonly isRunning: boolean; readonly headers: Carrier };

/** A message that a `Processor` can settle: a queue's `Delivery` or a topic's `TopicMessage`. */
export interface Handled {
  readonly messageId?: string;
  readonly offset?: string;
  readonly attempt: number;
  readonly held: boolean;
  ack(): Promise<void>;
  retry(options: { readonly delayMs: number }): Promise<void>;
  reject(reason: string): Promise<void>;
}

/** The members that every built-in message has, and that only the processor needs. */
interface Controlled extends Handled {
  /** See `Startable`. A broker counts attempts itself. */
  start?(): Promise<void> | undefined;
  snooze(delayMs: number): Promise<void>;
}

/** The consumer that supplies a `Processor` with messages. */
export interface Source<Message> extends AsyncIterable<Message> {
  /** @internal Every consumer of this package has it. */
  readonly failures?: MessageFailures;
  close(): Promise<void>;
  /** @internal Replaces iteration, if the processor must start each attempt. */
  unstarted?(): AsyncIterable<Message>;
  /** @internal Consumers of a queue in the store have it. */
  interruptAttempts?(reason: QuorateError, isSelected: AttemptFilter): void;
  /** Returns a prefetched message, if any, without waiting. */
  poll?(): Message | undefined;
  /** Sets the number of messages to prefetch. */
  aim?(prefetch: number): void;
}

/** Runs a handler for each message of a queue or consumer group until `drain()` is called. */
export class Processor<T, Message extends Handled = Delivery<T>> implements AsyncDisposable {
  readonly #host: BackgroundHost;
  readonly #pool: HandlerPool;
  readonly #consumer: Source<Message & Controlled>;
  readonly #options: ProcessorOptions & { readonly attempts: number };
  /** Null if the prefetch count is fixed. */
  readonly #adaptivePrefetch: AdaptivePrefetch | null;
  /** Resolves when the processor has stopped, and rejects with the error that stopped it, if any. */
  readonly ended: Promise<void>;

  /** @internal Use `process()` of a queue or consumer group. */
  constructor(
    host: BackgroundHost,
    consumer: Source<Message>,
    handle: ((message: Message) => Promise<unknown>) | Batching<Message>,
    options: ProcessorOptions & { readonly attempts: number },
  ) {
    const { concurrency = 1 } = options;
    this.#host = host;
    this.#pool = { concurrency };
    this.#consumer = consumer as Source<Message & Controlled>;
    this.#options = options;
    const setPrefetch = options.prefetch === undefined ? consumer.aim?.bind(consumer) : undefined;
    this.#adaptivePrefetch =
      setPrefetch === undefined
        ? null
        : new AdaptivePrefetch(host.clock, { concurrency, minPrefetch: 2 * concurrency }, setPrefetch);
    const runs = outsideHoldScope(() =>
      typeof handle === "function"
        ? Array.from({ length: concurrency }, () => this.#run(handle))
        : [this.#runBatches(handle)],
    );
    this.ended = endedPromise(host, Promise.all(runs));
  }

  /**
   * Adds a listener for failed messages. Without one, dead-lettered messages are logged to standard error. It is called
   * for each failed attempt, and for each message that the consumer dead-letters because it cannot be decoded or has no
   * attempts left. A message on which you call `reject()` is not logged.
   */
  on(event: "failed", listener: (event: MessageFailed) => unknown): this {
    this.#consumer.failures?.on(event, listener);
    return this;
  }

  /** Removes a listener that was added with `on`. */
  off(event: "failed", listener: (event: MessageFailed) => unknown): this {
    this.#consumer.failures?.off(event, listener);
    return this;
  }

  /**
   * Shuts down gracefully: stops receiving, waits for running handlers and releases prefetched messages.
   * @throws QuorateError `TIMEOUT`, `ABORTED`; the handlers continue, and their outcomes are still recorded
   */
  async drain(options?: CallOptions): Promise<void> {
    options = checkOptions("processor.drain", options, is.CALL);
    using ctx = new OperationContext(this.#host.clock, options);
    using _monitor = monitorDrain(this.#host, this.#pool);
    await ctx.race(Promise.all([this.#consumer.close(), this.ended]));
  }

  /**
   * @internal Aborts the handlers that use `message.signal`, and hands their messages back without using an attempt. A last
   * attempt continues, because it must not start twice.
   */
  abortHandlers(reason: QuorateError): void {
    this.#consumer.interruptAttempts?.(
      reason,
      (each) => builtIn(each, "isAbortable") && !builtIn(each, "isLastAttempt"),
    );
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.drain();
  }

  /**
   * Runs one handler at a time. With a broker backend, the promises created here account for most of the cost of
   * processing a message.
   */
  async #run(handle: (message: Message) => Promise<unknown>): Promise<void> {
    const consumer = this.#consumer;
    const settlements = new Settlements(consumer, endsDelivery);
    for await (const first of consumer.unstarted?.() ?? consumer) {
      for (let message: typeof first | undefined = first; message !== undefined; message = consumer.poll?.()) {
        const starting = message.start?.();
        if (starting !== undefined) await starting;
        if (!message.held) continue;
        const onHandlerDone = this.#adaptivePrefetch?.startHandler();
        let outcome: unknown;
        let hasThrown = false;
        const scope = { pool: this.#pool, isActive: true };
        try {
          outcome = await runInCallerScope(scope, handle.bind(this, message));
        } catch (error) {
          outcome = error;
          hasThrown = true;
        }
        scope.isActive = false;
        onHandlerDone?.();
        if (!message.held) continue;
        // The next handler starts without waiting for this settlement, so settlements are batched. The consumer's
        // prefetch count limits how many are in flight.
        const isDone = !hasThrown && snoozeDelayOf(outcome) === undefined;
        settlements.add(isDone ? message.ack() : this.#retryOrReject(message, outcome));
      }
    }
    await settlements.finish();
  }

  async #runBatches({ handle, settings, destination }: Batching<Message>): Promise<void> {
    const buffer = this.#consumer.unstarted?.() as ReceiveBuffer<Message & BatchMessage>;
    const settlements = new Settlements(this.#consumer, endsDelivery);
    await runBatches(buffer, settings, async (taken) => {
      if (buffer.isClosed) {
        await Promise.allSettled(taken.map(async (message) => await message.unused()));
        return [];
      }
      await Promise.all(
        taken.flatMap((message) => (builtIn(message, "isRunning") ? [] : (message.start(taken.length > 1) ?? []))),
      );
      const batch = taken.filter(({ held }) => held);
      if (batch.length === 0) return [];
      const scope = { pool: this.#pool, isActive: true };
      const outcomes = await outcomesOf(batch, (given) =>
        traceBatch(destination, batch, () => runInCallerScope(scope, () => handle(given))),
      );
      scope.isActive = false;
      const again: typeof batch = [];
      for (const [at, { type, value }] of outcomes.entries()) {
        const message = batch[at];
        if (message?.held !== true) continue;
        if (type === "unattributed" && !builtIn(message, "isLastAttempt")) again.push(message);
        else settlements.add(type === "result" ? message.ack() : this.#retryOrReject(message, value));
      }
      if (again.length > 0) warnAboutSplit(settings, outcomes[0]?.value);
      return again;
    });
    await settlements.finish();
  }

  async #retryOrReject(message: Controlled, error: unknown): Promise<void> {
    const { attempts, retry = {} } = this.#options;
    const snoozeMs = snoozeDelayOf(error);
    if (snoozeMs !== undefined) return await this.#redeliver(message, snoozeMs, (ms) => message.snooze(ms));
    const { attempt } = message;
    const [reason, willRetry] = [reasonOf(error), attempt < attempts && !isNonRetryableError(error)];
    if (willRetry) {
      const backoffMs = handlerRetryDelayMs(retry, attempt, error, this.#host);
      await this.#redeliver(message, backoffMs, (delayMs) => message.retry({ delayMs }));
    } else await message.reject(reason);
    this.#consumer.failures?.emit({
      id: builtIn(message, "messageId") ?? message.offset ?? "",
      attempt,
      reason,
      error,
      willRetry,
    });
  }

  /** Calls `settle` with `delayMs`, or with the default backoff if that exceeds a broker's limit on delays. */
  async #redeliver(message: Handled, delayMs: number, settle: (delayMs: number) => Promise<void>): Promise<void> {
    try {
      await settle(delayMs);
    } catch (refusal) {
      if (!hasCode(refusal, "INVALID_ARGUMENT") || !message.held) throw refusal;
      warnBadDelay(this.#host.clock, refusal, "a processor");
      await settle(retryDelayMs({}, message.attempt, this.#host.random));
    }
  }
}
