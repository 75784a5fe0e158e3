/** Runs concurrent handlers on a queue, and acknowledges, retries or dead-letters each message. */

import { retryDelayMs } from "../../client/connection/retry-policy.ts";
import type { CallOptions } from "../../client/connection/store.ts";
import { withoutContext } from "../../client/context/async-context.ts";
import { type BackgroundHost, endedPromise } from "../../client/context/background.ts";
import { reasonOf } from "../../client/context/error-message.ts";
import { type HandlerPool, runInCallerScope } from "../../client/context/guesses/caller-scope.ts";
import { inHandlerTime } from "../../client/context/handler-time.ts";
import { outsideHoldScope } from "../../client/context/hold-scope.ts";
import { hasCode, OperationContext } from "../../client/context/operation-context.ts";
import { snoozeDelayOf } from "../../client/context/snooze.ts";
import { unavailableIn } from "../../client/context/unavailable.ts";
import type { Destination } from "../../client/telemetry/attributes.ts";
import { type Carrier, traceBatch } from "../../client/telemetry/tracing.ts";
import { QuorateError } from "../../errors.ts";
import { checkOptions, MISPLACED, type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { outsideTrace } from "../../shared/tracing/context.ts";
import { endsDelivery } from "../checks/errors.ts";
import { shutdownPolicy } from "../checks/option-rules.ts";
import {
  type Action,
  ANY_ATTEMPT,
  actionOf,
  type HandlerEvent,
  type ShutdownEvent,
  type ShutdownPolicy,
} from "../handlers/attempts/life-cycle.ts";
import { BATCH, type BatchOptions, type BatchSettings } from "../handlers/batches/options.ts";
import { outcomesOf, warnAboutLate, warnAboutSplit } from "../handlers/batches/results.ts";
import { type Batchable, runBatches } from "../handlers/batches/run-batches.ts";
import { yieldIfHeld } from "../handlers/event-loop-share.ts";
import { type HandlerRetry, handlerRetry, handlerRetryDelayMs, warnBadDelay } from "../handlers/handler-retry.ts";
import type { MessageFailed, MessageFailures } from "../handlers/message-failures.ts";
import { isNonRetryableError } from "../handlers/non-retryable.ts";
import { messageOutage, reportOutcome } from "../handlers/outages/message-outage.ts";
import type { Outage, Run } from "../handlers/outages/outage.ts";
import type { ClaimControl } from "../handlers/outages/throttle.ts";
import type { ReceiveBuffer } from "../handlers/receive-buffer.ts";
import { Settlements } from "../handlers/settlements.ts";
import type { Startable } from "../handlers/starts.ts";
import { monitorDrain } from "../handlers/wait-causes.ts";
import type { ConsumerOptions } from "./consumer.ts";
import { AdaptivePrefetch } from "./delivery/adaptive-prefetch.ts";
import type { Delivery } from "./delivery/delivery.ts";

export interface ProcessorOptions extends ConsumerOptions {
  /** Maximum number of concurrent handlers; default 1. */
  readonly concurrency?: number;
  /** The backoff between attempts: a policy, or a function that returns each delay. */
  readonly retry?: HandlerRetry;
  /** Drains this client's earlier processors of the queue or group, such as one that a hot reload left running. */
  readonly replace?: boolean;
  /** What a shutdown does to a running attempt. By default, that depends on whether the handler has read its signal. */
  readonly onShutdown?: ShutdownPolicy;
}

export const PROCESSING: Spec<Omit<ProcessorOptions, keyof ConsumerOptions>> = {
  concurrency: is.integer(1),
  retry: handlerRetry,
  replace: is.boolean,
  onShutdown: shutdownPolicy,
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

/** A message that `processBatch` passes to its handler. */
export type MessageInBatch<Message> = Message & {
  /**
   * Fails the attempt as if a handler had thrown `error` for this message alone: it is retried after the backoff, or
   * dead-lettered after its last attempt or a `NonRetryableError`. Does nothing if it is already settled, and never rejects.
   */
  fail(this: void, error: unknown): Promise<void>;
};

/** The handler of `processBatch`. */
export type MessageBatchHandler<Message> = (messages: readonly MessageInBatch<Message>[]) => unknown;

interface Batching<Message> {
  readonly handle: MessageBatchHandler<Message>;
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
  readonly key?: unknown;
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
  unstarted?(onShutdown?: ShutdownPolicy): AsyncIterable<Message>;
  /** @internal See `ActiveConsumer`. */
  interruptAttempts?(event: ShutdownEvent, reason: QuorateError, attempts: number): unknown;
  /** @internal Only a queue in the store has it. */
  claimControl?(): ClaimControl;
  /** Returns a prefetched message, if any, without waiting. */
  poll?(): Message | undefined;
  /** Sets the number of messages to prefetch. */
  aim?(prefetch: number): void;
}

/** Runs a handler for each message of a queue or consumer group until `drain()` is called. */
export class Processor<T, Message extends Handled = Delivery<T>> implements AsyncDisposable {
  readonly #host: BackgroundHost;
  readonly #pool: HandlerPool;
  readonly #outage: Outage;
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
    this.#outage = messageOutage(host, consumer.failures?.handlers.source ?? "a processor", consumer.claimControl?.());
    const setPrefetch = options.prefetch === undefined ? consumer.aim?.bind(consumer) : undefined;
    this.#adaptivePrefetch =
      setPrefetch === undefined
        ? null
        : new AdaptivePrefetch(host.clock, { concurrency, minPrefetch: 2 * concurrency }, setPrefetch);
    const startRuns = (): Promise<void>[] =>
      typeof handle === "function"
        ? Array.from({ length: concurrency }, () => outsideTrace(() => this.#run(handle)))
        : [outsideTrace(() => this.#runBatches(handle))];
    const runs = withoutContext(() => outsideHoldScope(startRuns));
    void Promise.allSettled(runs).then(() => this.#outage.close());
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
   * @throws QuorateError `TIMEOUT`, `ABORTED`; the handlers continue, and their outcomes are still recorded, unless
   * `onShutdown` is `"requeue"`
   */
  async drain(options?: CallOptions): Promise<void> {
    options = checkOptions("processor.drain", options, is.CALL);
    using ctx = new OperationContext(this.#host.clock, { ...options, label: "processor.drain" });
    using _monitor = monitorDrain(this.#host, this.#pool);
    try {
      await ctx.race(Promise.all([this.#consumer.close(), this.ended]));
    } catch (error) {
      if (error instanceof QuorateError)
        this.#consumer.interruptAttempts?.("drainTimeout", error, this.#options.attempts);
      throw error;
    }
  }

  /** @internal Reports the event `hostTimeout` to the running attempts. */
  abortHandlers(reason: QuorateError): void {
    this.#consumer.interruptAttempts?.("hostTimeout", reason, this.#options.attempts);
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
    for await (const first of consumer.unstarted?.(this.#options.onShutdown) ?? consumer) {
      for (let message: typeof first | undefined = first; message !== undefined; message = consumer.poll?.()) {
        const starting = message.start?.();
        if (starting !== undefined) await starting;
        const yielding = yieldIfHeld(this.#host.clock);
        if (yielding !== undefined) await yielding;
        if (!message.held) continue;
        const onHandlerDone = this.#adaptivePrefetch?.startHandler();
        const run = this.#begin(message);
        let outcome: unknown;
        let hasThrown = false;
        const scope = { pool: this.#pool, isActive: true };
        const call = handle.bind(this, message);
        try {
          outcome = await withoutContext(() => inHandlerTime(this.#host.clock, () => runInCallerScope(scope, call)));
        } catch (error) {
          outcome = error;
          hasThrown = true;
        }
        scope.isActive = false;
        onHandlerDone?.();
        const delayMs = this.#report(message, run, outcome);
        if (!message.held) continue;
        // The next handler starts without waiting for this settlement, so settlements are batched. The consumer's
        // prefetch count limits how many are in flight.
        settlements.add(this.#settle(message, outcome, hasThrown || delayMs !== undefined, delayMs));
      }
    }
    await settlements.finish();
  }

  async #runBatches({ handle, settings, destination }: Batching<Message>): Promise<void> {
    const buffer = this.#consumer.unstarted?.(this.#options.onShutdown) as ReceiveBuffer<Message & BatchMessage>;
    const settlements = new Settlements(this.#consumer, endsDelivery);
    /** How the processor has begun to settle a message. */
    const settledBy = new WeakMap<Message, "fail" | "return">();
    /** The runs whose outcome is not reported yet. */
    const runs = new Map<Message, Run>();
    const report = (message: Message & Controlled, error: unknown): number | undefined => {
      const run = runs.get(message);
      runs.delete(message);
      return run === undefined ? snoozeDelayOf(error) : this.#report(message, run, error);
    };
    const withFail = <Item extends Message & Controlled>(message: Item): MessageInBatch<Item> => {
      const fail = async (error: unknown): Promise<void> => {
        if (settledBy.get(message) === "return")
          warnAboutLate(
            settings,
            "called fail() after it had ended, which has no effect: await the work of every item",
          );
        if (settledBy.has(message) || !message.held) return;
        settledBy.set(message, "fail");
        const settling = this.#settle(message, error, true, report(message, error));
        settlements.add(settling);
        await settling.catch(() => undefined);
      };
      if (!("fail" in message))
        Reflect.defineProperty(message, "fail", { value: fail, writable: true, configurable: true });
      return message as MessageInBatch<Item>;
    };
    await runBatches(buffer, settings, async (taken) => {
      if (buffer.isClosed) {
        await Promise.allSettled(taken.map(async (message) => await message.unused()));
        return [];
      }
      await Promise.all(taken.flatMap((message) => (message.isRunning ? [] : (message.start(taken.length > 1) ?? []))));
      const yielding = yieldIfHeld(this.#host.clock);
      if (yielding !== undefined) await yielding;
      const batch = taken.filter(({ held }) => held).map(withFail);
      if (batch.length === 0) return [];
      for (const message of batch) runs.set(message, this.#begin(message));
      const scope = { pool: this.#pool, isActive: true };
      const outcomes = await outcomesOf(batch, { ...settings, storesResults: false }, (given) =>
        withoutContext(() =>
          traceBatch(destination, batch, () =>
            inHandlerTime(this.#host.clock, () => runInCallerScope(scope, () => handle(given))),
          ),
        ),
      );
      scope.isActive = false;
      const again: typeof batch = [];
      for (const [at, { type, value, isThrown }] of outcomes.entries()) {
        const message = batch[at];
        const delayMs = message && report(message, value);
        if (message?.held !== true || settledBy.has(message)) continue;
        if (type === "unattributed" && this.#actionOf("throwInBatch", message) === "split") again.push(message);
        else {
          settledBy.set(message, "return");
          // Otherwise the messages that one of them has caused to be refused would keep returning together.
          const isBlamed = isThrown === true && delayMs !== undefined && delayMs > 0 && !this.#outage.isActive;
          if (isBlamed && unavailableIn(value)?.scope === "worker") message.limitBatch(1);
          settlements.add(this.#settle(message, value, type !== "result", delayMs));
        }
      }
      if (again.length > 0) warnAboutSplit(settings, outcomes[0]?.value);
      return again;
    });
    await settlements.finish();
  }

  #begin(message: Handled): Run {
    const run = this.#outage.begin(idOf(message));
    this.#outage.onHandlerStart(run);
    return run;
  }

  #report(message: Controlled, run: Run, outcome: unknown): number | undefined {
    return reportOutcome(this.#outage, run, outcome, this.#consumer.claimControl !== undefined && message.key === null);
  }

  /** A handler's events do the same on every source. */
  #actionOf(event: HandlerEvent, { attempt }: Handled): Action | null {
    return actionOf(event, attempt < this.#options.attempts ? ANY_ATTEMPT : { ...ANY_ATTEMPT, isLast: true });
  }

  #settle(message: Controlled, outcome: unknown, isError: boolean, snoozeMs = 0): Promise<void> {
    const action = this.#actionOf(isError ? eventOfError(outcome) : "return", message);
    if (action === "complete") return message.ack();
    if (action === "snooze") return this.#redeliver(message, snoozeMs, (ms) => message.snooze(ms));
    return this.#retryOrReject(message, outcome, action === "retry");
  }

  async #retryOrReject(message: Controlled, error: unknown, willRetry: boolean): Promise<void> {
    const { retry = {} } = this.#options;
    const { attempt } = message;
    const reason = reasonOf(error);
    if (willRetry) {
      const backoffMs = handlerRetryDelayMs(retry, attempt, error, this.#host);
      await this.#redeliver(message, backoffMs, (delayMs) => message.retry({ delayMs }));
    } else await message.reject(reason);
    this.#consumer.failures?.emit({
      id: idOf(message),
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

function idOf(message: Handled): string {
  return message.messageId ?? message.offset ?? "";
}

function eventOfError(error: unknown): HandlerEvent {
  if (snoozeDelayOf(error) !== undefined) return "snooze";
  return isNonRetryableError(error) ? "throwFinal" : "throw";
}
