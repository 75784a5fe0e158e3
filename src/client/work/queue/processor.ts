/** Runs concurrent handlers on a queue, and acknowledges, retries or dead-letters each message. */

import { checkOptions, MISPLACED, type Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { type RetryPolicy, retryDelayMs, retryPolicy } from "../../connection/retry-policy.ts";
import type { CallOptions } from "../../connection/store.ts";
import { type BackgroundHost, endedPromise } from "../../context/background.ts";
import { reasonOf } from "../../context/error-message.ts";
import { OperationContext } from "../../context/operation-context.ts";
import { endsDelivery } from "../errors.ts";
import type { MessageFailed, MessageFailures } from "../message-failures.ts";
import { AdaptivePrefetch } from "./adaptive-prefetch.ts";
import type { ConsumerOptions } from "./consumer.ts";
import type { Delivery } from "./delivery.ts";

export interface ProcessorOptions extends ConsumerOptions {
  /** Maximum number of concurrent handlers; default 1. */
  readonly concurrency?: number;
  readonly retry?: RetryPolicy;
  /** Drains this client's earlier processors of the queue or group, such as one that a hot reload left running. */
  readonly replace?: boolean;
}

export const PROCESSING: Spec<Omit<ProcessorOptions, keyof ConsumerOptions>> = {
  concurrency: is.integer(1),
  retry: retryPolicy,
  replace: is.boolean,
  [MISPLACED]: { attempts: "set attempts in the options of the queue or consumer group" },
};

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

/** The consumer that supplies a `Processor` with messages. */
export interface Source<Message> extends AsyncIterable<Message> {
  readonly closing: boolean;
  readonly failures: MessageFailures;
  close(): Promise<void>;
  /** Returns a prefetched message, if any, without waiting. */
  poll?(): Message | undefined;
  /** Sets the number of messages to prefetch. */
  aim?(prefetch: number): void;
}

/** Runs a handler for each message of a queue or consumer group until `drain()` is called. */
export class Processor<T, Message extends Handled = Delivery<T>> implements AsyncDisposable {
  readonly #host: BackgroundHost;
  readonly #consumer: Source<Message>;
  readonly #handle: (message: Message) => Promise<unknown>;
  readonly #options: ProcessorOptions & { readonly attempts: number };
  /** Null if the prefetch count is fixed. */
  readonly #adaptivePrefetch: AdaptivePrefetch | null;
  /** Resolves when the processor has stopped, and rejects with the error that stopped it, if any. */
  readonly ended: Promise<void>;

  /** @internal Use `process()` of a queue or consumer group. */
  constructor(
    host: BackgroundHost,
    consumer: Source<Message>,
    handle: (message: Message) => Promise<unknown>,
    options: ProcessorOptions & { readonly attempts: number },
  ) {
    const { concurrency = 1 } = options;
    this.#host = host;
    this.#consumer = consumer;
    this.#handle = handle;
    this.#options = options;
    const setPrefetch = options.prefetch === undefined ? consumer.aim?.bind(consumer) : undefined;
    this.#adaptivePrefetch =
      setPrefetch === undefined
        ? null
        : new AdaptivePrefetch(host.clock, { concurrency, minPrefetch: 2 * concurrency }, setPrefetch);
    const runs = Array.from({ length: concurrency }, () => this.#run());
    this.ended = endedPromise(host, Promise.all(runs));
  }

  /** Adds a listener for failed messages. Without one, dead-lettered messages are logged to standard error. */
  on(event: "failed", listener: (event: MessageFailed) => unknown): this {
    this.#consumer.failures.on(event, listener);
    return this;
  }

  /** Removes a listener that was added with `on`. */
  off(event: "failed", listener: (event: MessageFailed) => unknown): this {
    this.#consumer.failures.off(event, listener);
    return this;
  }

  /** Shuts down gracefully: stops receiving, waits for running handlers and releases prefetched messages. */
  async drain(options?: CallOptions): Promise<void> {
    options = checkOptions("processor.drain", options, is.CALL);
    using ctx = new OperationContext(this.#host.clock, options);
    await ctx.race(Promise.all([this.#consumer.close(), this.ended]));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.drain();
  }

  /**
   * Runs one handler at a time. With a broker backend, the promises created here account for most of the cost of
   * processing a message.
   */
  async #run(): Promise<void> {
    const { promise: finished, resolve, reject } = Promise.withResolvers<void>();
    finished.catch(() => undefined);
    // The number of settlements in flight, plus one until this loop ends.
    let pending = 1;
    const onDone = (): void => {
      if (--pending === 0) resolve();
    };
    const onError = (error: unknown): void => {
      if (endsDelivery(error)) return onDone();
      reject(error);
      void this.#consumer.close();
    };
    for await (const first of this.#consumer) {
      for (let message: Message | undefined = first; message !== undefined; message = this.#consumer.poll?.()) {
        const onHandlerDone = this.#adaptivePrefetch?.startHandler();
        let failure: { readonly error: unknown } | undefined;
        try {
          await this.#handle(message);
        } catch (error) {
          failure = { error };
        }
        onHandlerDone?.();
        if (!message.held) continue;
        // The next handler starts without waiting for this settlement, so settlements are batched. The consumer's
        // prefetch count limits how many are in flight.
        pending++;
        (failure === undefined ? message.ack() : this.#retryOrReject(message, failure.error)).then(onDone, onError);
      }
    }
    onDone();
    await finished;
  }

  async #retryOrReject(message: Message, error: unknown): Promise<void> {
    const { attempts, retry = {} } = this.#options;
    const { attempt } = message;
    const [reason, willRetry] = [reasonOf(error), attempt < attempts];
    if (willRetry) await message.retry({ delayMs: retryDelayMs(retry, attempt, this.#host.random) });
    else await message.reject(reason);
    this.#consumer.failures.emit({ id: message.messageId ?? message.offset ?? "", attempt, reason, error, willRetry });
  }
}
