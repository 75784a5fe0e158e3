/**
 * Runs a relay. A message is acknowledged at the source only after the target has confirmed it. The source delivers
 * one message per key at a time, which keeps their order. During an outage of the target the relay keeps holding its
 * messages, so no attempt is counted and nothing more is fetched.
 */

import { Backoff } from "../../client/connection/backoff.ts";
import { progressOf } from "../../client/connection/progress-monitor.ts";
import type { CallOptions, Store } from "../../client/connection/store.ts";
import { endedPromise } from "../../client/context/background.ts";
import { reasonOf } from "../../client/context/error-message.ts";
import { outsideHoldScope } from "../../client/context/hold-scope.ts";
import { longerTimeoutMs } from "../../client/context/longer-timeout.ts";
import { hasCode, OperationContext } from "../../client/context/operation-context.ts";
import { isTransient, outlasts } from "../../client/drivers/policy/failure-policy.ts";
import { checkOptions } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { outsideTrace } from "../../shared/tracing/context.ts";
import type { MessageProcessor } from "../api/interfaces.ts";
import { endsDelivery } from "../checks/errors.ts";
import { FailureLog } from "../handlers/failure-log.ts";
import type { DelayedMessage, ForwardedMessage, ForwardingSource, SourceMessage } from "../queue/forwarding-source.ts";
import { SendMonitor } from "./send-monitor.ts";
import { createSender, type RelayPublisher, type RelayTarget, type Send } from "./target.ts";

/** Options of `relay`. */
export interface RelayOptions {
  /** Stops the relay once the source has nothing but dead letters left; default: run until `drain()`. */
  readonly untilEmpty?: boolean;
  /** Maximum number of messages in flight, 1 to 1000; default 256. Lower it for large messages. */
  readonly prefetch?: number;
  /** Stops the relay, as `drain()` does. Sends in flight get 5 s to finish. */
  readonly signal?: AbortSignal;
  /** Called with each transient error before the relay retries. If it throws, the relay stops with that error. */
  readonly onRetry?: (error: unknown) => void;
}

/** A running `relay`. `drain()` stops it, and leaves unconfirmed messages in the source. It has no `on` or `off`. */
export interface Relay extends Pick<MessageProcessor, "ended" | "drain">, AsyncDisposable {
  /** Number of messages that the target has confirmed. */
  readonly moved: number;
  /** Number of messages that the target cannot accept, for example oversized ones. They are dead letters of the source. */
  readonly rejected: number;
}

const SEND_TIMEOUT_MS = 30_000;
/** How long a stopping relay waits for confirmations. An abandoned send may become a duplicate. */
const STOP_GRACE_MS = 5_000;
const FIRST_RETRY_MS = 100;
const MAX_RETRY_MS = 5_000;
const EMPTY_POLL_MS = 200;
const DELAYED_POLL_MS = 1_000;
/**
 * The polling interval used instead of `DELAYED_POLL_MS` while the source has delayed messages that the target refuses.
 */
const REFUSED_POLL_MS = 60_000;

export class Forwarder implements Relay {
  moved = 0;
  rejected = 0;
  readonly ended: Promise<void>;
  readonly #source: ForwardingSource;
  readonly #store: Store;
  readonly #failureLog: FailureLog;
  readonly #send: Send;
  readonly #options: RelayOptions;
  readonly #monitor: SendMonitor | undefined;
  readonly #inFlight = new Set<Promise<void>>();
  readonly #stop = new AbortController();
  /** Ends when the relay is asked to stop. */
  readonly #runCtx: OperationContext;
  /** Ends `STOP_GRACE_MS` after `#runCtx`. */
  readonly #sendCtx: OperationContext;
  readonly #abandon = new AbortController();
  #failure: { readonly error: unknown } | null = null;

  constructor(source: ForwardingSource, target: RelayTarget | RelayPublisher, options: RelayOptions) {
    const { store } = source;
    this.#source = source;
    this.#store = store;
    this.#send = createSender(target, store.clock);
    this.#options = options;
    this.#failureLog = new FailureLog(store.clock, `the relay from ${source.prefix}`);
    const progress = progressOf(store);
    this.#monitor = progress && new SendMonitor(store.clock, progress, target);
    this.#runCtx = new OperationContext(store.clock, { signal: this.#stop.signal });
    this.#sendCtx = new OperationContext(store.clock, { signal: this.#abandon.signal });
    this.ended = endedPromise(
      store,
      outsideHoldScope(() => outsideTrace(() => this.#run(target.capabilities.delays))),
    );
  }

  async drain(options?: CallOptions): Promise<void> {
    options = checkOptions("relay.drain", options, is.CALL);
    using ctx = new OperationContext(this.#store.clock, { ...options, label: "relay.drain" });
    this.#stop.abort();
    await ctx.race(this.ended);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.drain();
  }

  async #run(targetDelays: boolean): Promise<void> {
    const { prefetch = 256, untilEmpty = false, signal } = this.#options;
    using callerCtx = new OperationContext(this.#store.clock, signal && { signal });
    callerCtx.onEnd(() => this.#stop.abort());
    const consumer = this.#source.consumer(prefetch);
    const background = Promise.all([
      targetDelays ? this.#moveDelayed(prefetch).catch(this.#fail) : undefined,
      untilEmpty ? this.#stopWhenEmpty().catch(this.#fail) : undefined,
    ]);
    try {
      while (!this.#runCtx.isDone) {
        for (const message of await consumer.receive({ max: prefetch, ...this.#runCtx.callOptions() })) {
          const moving = this.#move(message).finally(() => this.#inFlight.delete(moving));
          this.#inFlight.add(moving);
        }
      }
    } catch (error) {
      this.#fail(error);
    }
    const grace = this.#store.clock.after(STOP_GRACE_MS, () => this.#abandon.abort(), true);
    await Promise.all([background, ...this.#inFlight]);
    grace.cancel();
    this.#monitor?.close();
    await consumer.close();
    if (this.#failure !== null) throw this.#failure.error;
  }

  /**
   * Stops the relay with an error. Errors after it has stopped are ignored, because their messages are still in the
   * source.
   */
  readonly #fail = (error: unknown): void => {
    if (this.#runCtx.isDone) return;
    this.#failure = { error };
    this.#stop.abort();
  };

  /** Sends a message to the target and acknowledges it, or dead-letters it if the target refuses it. Never rejects. */
  async #move(message: SourceMessage): Promise<void> {
    try {
      const refusal = await this.#deliver(message, { signal: message.signal });
      if (refusal === null) return await message.ack();
      const reason = `the relay's target cannot accept the message: ${refusal}`;
      await message.reject(reason);
      this.rejected += 1;
      const failure = { id: message.messageId ?? message.offset ?? "", attempt: message.attempt, reason };
      this.#failureLog.report("message", failure);
    } catch (error) {
      if (message.held || !endsDelivery(error)) this.#fail(error);
      // If releasing the message fails, it is released when the session ends.
      if (message.held) await message.unused()?.catch(() => undefined);
    }
  }

  /** Returns null once the target has confirmed the message, or the reason if the target rejects it permanently. */
  #deliver(message: ForwardedMessage, call: CallOptions): Promise<string | null> {
    // Credentials that stop working after a confirmed send are usually being rotated.
    const isTemporary = (error: unknown): boolean => outlasts(error, this.moved > 0);
    const { clock } = this.#store;
    let timeoutMs = SEND_TIMEOUT_MS;
    const send = async (ctx: OperationContext): Promise<string | null> => {
      const startedAt = clock.now();
      try {
        await this.#send(message, { signal: ctx.signal, timeoutMs });
        this.moved += 1;
        return null;
      } catch (error) {
        if (hasCode(error, "INVALID_ARGUMENT")) return reasonOf(error);
        timeoutMs = Math.max(timeoutMs, longerTimeoutMs(error, clock.now() - startedAt, message.value.length) ?? 0);
        if (!ctx.isDone && isTemporary(error)) this.#monitor?.failed(error);
        throw error;
      }
    };
    const delivery = this.#retrying(call, send, isTemporary);
    return this.#monitor?.watch(delivery) ?? delivery;
  }

  /** Repeats `attempt` after transient errors, until the relay stops or `call` is aborted. */
  async #retrying<T>(
    call: CallOptions,
    attempt: (ctx: OperationContext) => Promise<T>,
    isTemporary: (error: unknown) => boolean = isTransient,
  ): Promise<T> {
    const { clock, random } = this.#store;
    const backoff = new Backoff(random, FIRST_RETRY_MS, MAX_RETRY_MS);
    using ctx = new OperationContext(clock, call, this.#sendCtx);
    for (;;) {
      try {
        ctx.throwIfDone();
        return await ctx.race(attempt(ctx));
      } catch (error) {
        if (ctx.isDone || this.#runCtx.isDone || !isTemporary(error)) throw error;
        this.#report(error);
        using pauseCtx = new OperationContext(clock, call, this.#runCtx);
        await pauseCtx.sleep(backoff.next());
      }
    }
  }

  #report(error: unknown): void {
    try {
      this.#options.onRetry?.(error);
    } catch (thrown) {
      this.#fail(thrown);
    }
  }

  async #moveDelayed(pageSize: number): Promise<void> {
    const pages = this.#source.delayed?.bind(this.#source);
    if (pages === undefined) return;
    for (;;) {
      let pauseMs = DELAYED_POLL_MS;
      const move = async (message: DelayedMessage): Promise<void> => {
        // The target may have refused the message only because its delay is too long, so it stays in the source until
        // it is due.
        if ((await this.#deliver(message, {})) !== null) pauseMs = REFUSED_POLL_MS;
        else await this.#retrying({}, () => message.remove());
      };
      await this.#retrying({}, async () => {
        for await (const page of pages(pageSize, this.#runCtx.callOptions())) {
          await Promise.all(page.map((message) => move(message).catch(this.#fail)));
        }
      });
      await this.#runCtx.sleep(pauseMs);
    }
  }

  async #stopWhenEmpty(): Promise<void> {
    const isEmpty = (): Promise<boolean> => this.#source.isEmpty(this.#runCtx.callOptions());
    do await this.#runCtx.sleep(EMPTY_POLL_MS);
    while (this.#inFlight.size > 0 || !(await this.#retrying({}, isEmpty)));
    this.#stop.abort();
  }
}
