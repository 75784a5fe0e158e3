/**
 * Decides when the start of an attempt is recorded, for the consumers of queues, tasks and topics. A write before every
 * handler would cost a round trip each, so a first attempt usually does without:
 *
 *     first claim, a handler is free ─▶ counted by the claim
 *     first claim, prefetched ────────▶ counted when it fails, or after running for `LATE_COUNT_MS`
 *     first claim, in a batch ────────▶ counted when it fails
 *     any other, and a last attempt ──▶ counted by a start write, just before its handler
 *
 * A crash can therefore hide at most one run of a message: its first.
 */

import type { CallOptions } from "../../client/connection/store.ts";
import { OperationContext } from "../../client/context/operation-context.ts";
import type { Clock, Scheduled } from "../../environment.ts";
import type { ReceiveBuffer } from "./receive-buffer.ts";

/** The longest time for which an attempt runs before its count is sent. Faster handlers need no write. */
const LATE_COUNT_MS = 50;
/** The minimum time that `receive` allows for start writes, so that a short `timeoutMs` still returns messages. */
const START_WRITE_MS = 1_000;

/** A prefetched message whose attempt has not started. */
export interface Startable {
  readonly held: boolean;
  /**
   * Starts the attempt. If that needs a write, returns a promise that never rejects; check `held` after it.
   * @param isInBatch whether the application receives the message together with others
   */
  start(isInBatch?: boolean): Promise<void> | undefined;
  /** Releases the message without counting the attempt. */
  unused(): Promise<void> | void;
}

interface Uncounted {
  readonly held?: boolean;
  /** Stores the attempt's count, unless the attempt has ended. */
  countLate(): void;
}

/** The state that the attempts of one consumer share. */
export class Starts {
  readonly #clock: Clock;
  readonly #buffer: Pick<ReceiveBuffer<Startable>, "size" | "waitingReceivers" | "formsBatches">;
  /** The number of messages that writes in flight will add to the buffer. */
  #arriving = 0;
  #uncounted: Uncounted[] = [];
  #countTimer: Scheduled | undefined;
  #previousStart: Promise<void> = Promise.resolve();

  constructor(clock: Clock, buffer: Pick<ReceiveBuffer<Startable>, "size" | "waitingReceivers" | "formsBatches">) {
    this.#clock = clock;
    this.#buffer = buffer;
  }

  /** The number of messages that are being claimed, by the fetch loop or by senders. */
  get arriving(): number {
    return this.#arriving;
  }

  /** Runs a write that fetches `count` messages, and tells it how many of them a free handler will start at once. */
  async fetch<T>(count: number, write: (atOnce: number) => Promise<T>): Promise<T> {
    const free = this.#buffer.waitingReceivers - this.#buffer.size - this.#arriving;
    this.#arriving += count;
    try {
      return await write(Math.max(0, Math.min(count, free)));
    } finally {
      this.#arriving -= count;
    }
  }

  /** Counts an attempt that has started without a write, if it does not end soon. In a batch, another item may cause the crash. */
  countLater(attempt: Uncounted): void {
    if (this.#buffer.formsBatches) return;
    if (this.#uncounted.length === 0) this.#countTimer = this.#clock.after(LATE_COUNT_MS, () => this.#countNow());
    // Fast handlers finish hundreds of messages before the timer fires, and each garbage collection would copy them.
    while (this.#uncounted[0]?.held === false) this.#uncounted.shift();
    this.#uncounted.push(attempt);
  }

  /** Counts the running attempts that have started without a write. */
  #countNow(): void {
    this.#countTimer?.cancel();
    for (const uncounted of this.#uncounted.splice(0)) uncounted.countLate();
  }

  /**
   * Runs a start write after the handler of the previous one has been called. If the writes shared a transaction, a
   * handler that crashes the process would use up the attempts of messages whose handlers were never called.
   */
  oneAtATime(write: () => Promise<void>): Promise<void> {
    const written = this.#previousStart.then(write);
    this.#previousStart = written.then(() => new Promise((resolve) => this.#clock.soon(resolve)));
    return written;
  }
}

/** Like `buffer.receive`, but starts the attempts of the messages that it returns. */
export async function receiveStarted<Message extends Startable>(
  buffer: ReceiveBuffer<Message>,
  clock: Clock,
  options: CallOptions & { readonly max?: number },
): Promise<readonly Message[]> {
  const startedAt = clock.now();
  const remaining = (): typeof options => {
    const { timeoutMs } = options;
    if (typeof timeoutMs !== "number") return options;
    return { ...options, timeoutMs: Math.max(0, Math.ceil(timeoutMs - (clock.now() - startedAt))) };
  };
  for (let call = options; ; call = remaining()) {
    const batch = await buffer.receive(call);
    const writes = batch.map((message) => message.start(true)).filter((write) => write !== undefined);
    if (writes.length === 0) return batch;
    const { signal, timeoutMs } = remaining();
    using ctx = new OperationContext(clock, {
      ...(signal ? { signal } : {}),
      ...(typeof timeoutMs === "number" ? { timeoutMs: Math.max(timeoutMs, START_WRITE_MS) } : {}),
    });
    try {
      await ctx.race(Promise.all(writes));
    } catch (error) {
      void Promise.allSettled(batch.map(async (message) => await message.unused()));
      throw error;
    }
    const started = batch.filter(({ held }) => held);
    if (started.length > 0) return started;
  }
}

/** Yields the buffer's messages, and starts the attempt of each. */
export async function* iterateStarted<Message extends Startable>(
  buffer: ReceiveBuffer<Message>,
): AsyncGenerator<Message, void, undefined> {
  for await (const message of buffer) {
    const write = message.start();
    if (write !== undefined) await write;
    if (message.held) yield message;
  }
}
