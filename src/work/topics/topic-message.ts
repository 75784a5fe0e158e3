/**
 * A topic message that is held by a member of a consumer group.
 *
 *     delivered ──ack──────▶ done for the group, atomically with any extra writes
 *        ├───────retry─────▶ redelivered to this consumer, now or later; messages with the same key wait
 *        ├───────snooze────▶ like retry, but the attempt is not counted
 *        ├───────reject────▶ dead-lettered for the group
 *        └─(session or partition lost)──▶ redelivered to the next owner; ack throws FENCED
 *
 * As with a queue message, a settlement that the store rejects changes nothing, and the message remains held.
 */

import { reasonOf } from "../../client/context/error-message.ts";
import { hasCode } from "../../client/context/operation-context.ts";
import { addToLossReport } from "../../client/session/loss-report.ts";
import { checkOptions } from "../../shared/arguments/check.ts";
import { asContext } from "../../shared/arguments/context.ts";
import { delay } from "../../shared/arguments/times.ts";
import type { Compare } from "../../shared/wire/kv.ts";
import { REDELIVER } from "../checks/option-rules.ts";
import { actionOf, type Facts } from "../handlers/attempts/life-cycle.ts";
import { MessageState } from "../handlers/attempts/message-state.ts";
import { CLOSED_IN_LAST_ATTEMPT, type Interruption } from "../handlers/shutdown.ts";
import { type MessageOperation, toRequests } from "../storage/message-operations.ts";
import { formatOffset, timeOfOffset } from "./offset.ts";
import type { PartitionConsumer } from "./partition-consumer.ts";
import type { Entry } from "./window.ts";

/** A topic message delivered to a consumer group. Settle it with `ack`, `retry` or `reject`. */
export class TopicMessage<T = unknown> {
  static {
    asContext(this.prototype);
  }

  readonly value: T;
  /** Attempt number, starting at 1. A first run that crashes its consumer at once may not be counted. */
  readonly attempt: number;
  readonly #run: PartitionConsumer;
  readonly #entry: Entry;
  readonly #state: MessageState;
  readonly #unsubscribe: (() => void) | undefined;
  #isRunning = false;

  /**
   * @internal Created by `TopicConsumer`.
   * @param onSettled called once, when the message is no longer held
   */
  constructor(run: PartitionConsumer, entry: Entry, value: T, onSettled: () => void) {
    this.#run = run;
    this.#entry = entry;
    this.value = value;
    this.attempt = entry.attempts;
    this.#state = new MessageState(
      () => `the message ${this.offset}`,
      run.claim,
      () => {
        this.#unsubscribe?.();
        onSettled();
      },
    );
    this.#unsubscribe = run.claim.onEnd((reason) => {
      if (this.#isRunning && hasCode(reason, "SESSION_LOST")) {
        const name = `${run.claim.description} (offset ${formatOffset(run.partition, entry.offset)}, attempt ${this.attempt})`;
        addToLossReport(run.claim.session, "messages", name);
      }
      this.#state.apply("lose", reason);
    });
  }

  /** The message's position in the topic, which `TopicGroup.seek` accepts. */
  get offset(): string {
    return formatOffset(this.#run.partition, this.#entry.offset);
  }
  get partition(): number {
    return this.#run.partition;
  }
  get key(): string | null {
    return this.#entry.record.envelope.k ?? null;
  }
  get headers(): Readonly<Record<string, string>> {
    return this.#entry.record.envelope.h ?? {};
  }
  /** Publish time in Unix milliseconds by the publisher's clock, adjusted to never decrease within a partition. */
  get publishedAt(): number {
    return timeOfOffset(this.#entry.offset);
  }
  /** Fencing token, greater than that of every previous owner of the partition. */
  get fence(): bigint {
    return BigInt(this.#run.claim.fence);
  }
  /**
   * Aborted when the message is no longer held. After a process pause or a seek, another consumer may already have
   * received the message by then.
   */
  get signal(): AbortSignal {
    return this.#state.signal;
  }
  get held(): boolean {
    return this.#state.held;
  }
  /** A comparison for your own transactions that succeeds only while this consumer owns the partition. */
  get condition(): Compare {
    return this.#run.claim.condition;
  }

  /**
   * Writes without settling the message.
   * @throws QuorateError `FENCED` if the message is no longer held; nothing is written
   */
  async write(operations: readonly MessageOperation[]): Promise<void> {
    const requests = toRequests(operations, "message.write", "operations");
    if (!this.held) throw this.#state.reason;
    await this.#run.write(requests);
  }

  /**
   * Acknowledges the message for this group.
   * @param operations committed atomically with the acknowledgement, at most once and only if the message is still held
   */
  async ack(operations: readonly MessageOperation[] = []): Promise<void> {
    const requests = toRequests(operations, "message.ack", "operations");
    await this.#settle(() =>
      requests.length === 0 ? this.#run.ack(this.#entry) : this.#run.ackWith(this.#entry, requests),
    );
  }

  /** Schedules redelivery to this consumer. Later messages with the same key wait for it. */
  async retry(options: { readonly delayMs?: number } = {}): Promise<void> {
    const { delayMs = 0 } = checkOptions("message.retry", options, REDELIVER);
    await this.#settle(() => this.#run.retry(this.#entry, delayMs, this.attempt));
  }

  /** Schedules redelivery after `delayMs`, like `retry`, but without using an attempt. */
  async snooze(delayMs: number): Promise<void> {
    delayMs = delay(delayMs, "message.snooze", "delayMs");
    await this.#settle(() => this.#run.retry(this.#entry, delayMs, this.attempt - 1));
  }

  /**
   * Dead-letters the message for this group without retrying.
   * @param operations additional operations, as in `ack`
   */
  async reject(reason: string, operations: readonly MessageOperation[] = []): Promise<void> {
    const requests = toRequests(operations, "message.reject", "operations");
    // Callers often pass what they caught, and JSON would store an Error as {}.
    if (typeof reason !== "string") reason = reasonOf(reason);
    await this.#settle(() => this.#run.deadLetter(this.#entry, reason, requests));
  }

  /** @internal Returns true if `run` delivered this message. */
  belongsTo(run: PartitionConsumer): boolean {
    return this.#run === run;
  }

  /** @internal */
  get isLastAttempt(): boolean {
    return this.attempt >= this.#run.maxAttempts;
  }

  /** @internal See `Batchable`. */
  get batchLimit(): number {
    return this.#run.batchLimitOf(this.#entry);
  }

  /** @internal */
  limitBatch(size: number): void {
    this.#run.limitBatch(this.#entry, size);
  }

  /** @internal See `Batchable`. */
  get isSuspect(): boolean {
    return this.#entry.isSuspect;
  }

  /** @internal Whether the attempt has started, so that its handler may have been called. */
  get isRunning(): boolean {
    return this.#isRunning;
  }

  /** @internal See `Startable`. */
  start(isInBatch = false): Promise<void> | undefined {
    const write = this.#run.start(this.#entry, () => this.#state.phase === "held", isInBatch);
    this.#isRunning = write === undefined;
    return write?.then(() => void (this.#isRunning = true));
  }

  /** @internal Requeues an unprocessed message, such as a prefetched one, without counting the attempt. */
  unused(): void {
    if (this.#state.phase !== "held") return;
    this.#release();
    this.#state.apply("lose");
  }

  #release(): void {
    this.#entry.attempts -= 1;
    this.#run.requeue(this.#entry);
  }

  /** @internal See `ActiveConsumer`. */
  interrupt({ event, reason, onShutdown, failures }: Interruption): boolean {
    const [isLast, { isAbortable }] = [this.isLastAttempt, this.#state];
    const facts: Facts = { source: "topic", onShutdown, hasStarted: this.#isRunning, isLast, isAbortable };
    const action = this.held ? this.#state.apply(event, reason, facts) : null;
    if (action === "release") this.#release();
    if (action === "fail") {
      this.#run.deadLetter(this.#entry, CLOSED_IN_LAST_ATTEMPT, []).then(
        () => failures.deadLettered(this.offset, this.attempt, CLOSED_IN_LAST_ATTEMPT, reason),
        () => undefined,
      );
    }
    return actionOf(event, facts) === null;
  }

  async #settle(write: () => Promise<void>): Promise<void> {
    this.#state.beginSettlement();
    try {
      await write();
    } catch (error) {
      if (this.held && hasCode(error, "OUTCOME_UNKNOWN")) this.#run.requeue(this.#entry);
      this.#state.apply(this.held && !hasCode(error, "FENCED", "OUTCOME_UNKNOWN") ? "refuse" : "lose");
      throw error;
    }
    this.#state.apply("commit");
  }
}
