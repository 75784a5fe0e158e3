/**
 * A message that has been delivered to a consumer.
 *
 *     delivered ──ack──────▶ deleted, atomically with any additional operations
 *        ├───────retry─────▶ ready again, immediately or after a delay
 *        ├───────snooze────▶ like retry, but the attempt is not counted
 *        ├───────reject────▶ dead letter
 *        └─(session or visibility timeout expires)──▶ redelivered; ack throws FENCED
 *
 * If the store rejects a settlement, for example because of an additional operation, nothing changes. The consumer
 * still holds the message and can settle it again.
 */

import { reasonOf } from "../../../client/context/error-message.ts";
import { hasCode } from "../../../client/context/operation-context.ts";
import { comparison, deleteOp, isCreatedAt, putOp } from "../../../client/kv/requests.ts";
import type { WriteResult } from "../../../client/session/txn-batcher.ts";
import type { Scheduled } from "../../../environment.ts";
import type { QuorateError } from "../../../errors.ts";
import { checkOptions } from "../../../shared/arguments/check.ts";
import { asContext } from "../../../shared/arguments/context.ts";
import { delay } from "../../../shared/arguments/times.ts";
import type { ByteString, Compare, RequestOp } from "../../../shared/wire/kv.ts";
import { conditionFailed, fenced } from "../../checks/errors.ts";
import { REDELIVER } from "../../checks/option-rules.ts";
import { sealReason } from "../../encryption/message-encryption.ts";
import { actionOf, type Facts } from "../../handlers/attempts/life-cycle.ts";
import { MessageState } from "../../handlers/attempts/message-state.ts";
import { warnIfLasting } from "../../handlers/retried-errors.ts";
import { CLOSED_IN_LAST_ATTEMPT, type Interruption } from "../../handlers/shutdown.ts";
import { type MessageOperation, toRequests } from "../../storage/message-operations.ts";
import type { Claim } from "../store/claim.ts";
import type { DeliveryParts, OwnerSettlement, Settlement, StoredMessage } from "../store/delivery-parts.ts";
import { cleanupOps } from "../store/entry.ts";
import { encodeStored, type Stored } from "../store/envelope.ts";
import { recordSuspectStart } from "../store/last-attempts.ts";
import type { MessageLocation } from "../store/new-message.ts";
import { reportIfInterrupted } from "./interrupted.ts";

/** A received queue message. Settle it with `ack`, `retry` or `reject`. */
export class Delivery<T = unknown> {
  static {
    asContext(this.prototype);
  }

  readonly value: T;
  readonly attempt: number;
  #parts: DeliveryParts;
  readonly #state: MessageState;
  readonly #unsubscribe: (() => void) | undefined;
  #onLost: ((reason: QuorateError) => void) | null = null;
  #visibilityTimer: Scheduled | null = null;
  #fence: number;
  #condition: Compare;
  /** The start write, while it is in flight. */
  #starting: Promise<void> | null = null;
  #isWaiting = false;
  #settledAt: number | null = null;

  /** @internal Created by the consumer. */
  constructor(parts: DeliveryParts, value: T) {
    this.#parts = parts;
    this.value = value;
    this.attempt = parts.count.attempt;
    this.#fence = parts.fence;
    this.#condition = parts.condition;
    this.#state = new MessageState(
      () => `the message ${parts.message.messageId}`,
      parts.claim,
      () => {
        this.#unsubscribe?.();
        this.#visibilityTimer?.cancel();
        this.#onLost?.(this.#state.reason);
      },
    );
    this.#unsubscribe = parts.claim.onEnd((reason) => {
      reportIfInterrupted(parts, reason);
      this.#state.apply("lose", reason);
    });
    this.extend();
  }

  /** The message ID, as returned by `send`. */
  get messageId(): string {
    return this.#parts.message.messageId;
  }
  /** The deduplication ID passed to `send`, or null. */
  get id(): string | null {
    return this.#parts.message.stored.envelope.i ?? null;
  }
  /** The message group key passed to `send`, or null. */
  get key(): string | null {
    return this.#parts.message.stored.envelope.k ?? null;
  }
  /** @internal The message's priority, which `relay()` forwards. */
  get priority(): number {
    return this.#parts.message.stored.envelope.p;
  }
  get headers(): Readonly<Record<string, string>> {
    return this.#parts.message.stored.envelope.h ?? {};
  }
  /** When the message was sent, in Unix milliseconds by the sender's clock. */
  get sentAt(): number {
    return this.#parts.message.stored.envelope.at;
  }
  /** Fencing token, greater than that of every previous holder of the message. */
  get fence(): bigint {
    return BigInt(this.#fence);
  }
  /**
   * Aborted when the message is no longer held. Unless this process is paused, that happens before another consumer can
   * receive the message.
   */
  get signal(): AbortSignal {
    return this.#state.signal;
  }
  get held(): boolean {
    return this.#state.held;
  }
  /** A comparison for your own transactions that succeeds only while the message is held. */
  get condition(): Compare {
    return this.#condition;
  }
  /** @internal The claim on the message or its group. */
  get claim(): Claim {
    return this.#parts.claim;
  }
  /** @internal Whether a handler has run for this message before, even if that run was not counted. */
  get hasRunBefore(): boolean {
    return this.#parts.count.hasRunBefore;
  }
  /** @internal See `AttemptCount.priorRevision`. */
  get priorCountRevision(): number {
    return this.#parts.count.priorRevision;
  }
  /** @internal The revision of its settlement, once that has committed. */
  get settledAt(): number | null {
    return this.#settledAt;
  }
  /** @internal */
  get isLastAttempt(): boolean {
    return this.#parts.count.isLast;
  }
  /** @internal See `Batchable`. */
  get isSuspect(): boolean {
    return this.#parts.count.isSuspect(this.#parts.message.createRevision);
  }
  /** @internal Whether the attempt has started, so that its handler may have been called. */
  get isRunning(): boolean {
    return this.#parts.count.hasStarted && this.#starting === null;
  }

  /** Restarts the visibility timeout. */
  extend(): void {
    const { store, visibilityMs } = this.#parts;
    if (visibilityMs === Number.POSITIVE_INFINITY || this.#state.phase !== "held") return;
    this.#visibilityTimer?.cancel();
    this.#visibilityTimer = store.clock.after(visibilityMs, () => {
      this.#expire().catch((error: unknown) =>
        warnIfLasting(this.#parts.store.clock, this.#parts.source, "release an expired message", error),
      );
    });
  }

  /** @internal See `Batchable`. */
  get batchLimit(): number {
    return this.#parts.count.batchLimit;
  }

  /** @internal */
  limitBatch(size: number): void {
    this.#parts.count.batchLimit = size;
  }

  /** @internal See `Batchable`. */
  setWaiting(isWaiting: boolean): void {
    this.#isWaiting = isWaiting;
    this.extend();
  }

  /** @internal Whether `start` waits until the start writes before it are done. */
  get startsAlone(): boolean {
    return this.#parts.count.startsAlone;
  }

  /**
   * @internal See `Startable`.
   * @param isUnwanted checked after that wait; if it returns true, the attempt does not start
   */
  start(isInBatch = false, isUnwanted?: () => boolean): Promise<void> | undefined {
    const { count, starts, inGroup } = this.#parts;
    if (count.startsAlone && !isInBatch) {
      return starts.oneAtATime(async () => (isUnwanted?.() === true ? undefined : await this.#writeStart()));
    }
    if (count.needsStartWrite) return this.#writeStart();
    count.hasStarted = true;
    // In a group, a later write of the count would invalidate `condition`.
    if (!count.isCounted && !inGroup) starts.countLater(this);
    return undefined;
  }

  /** @internal Stores the count of an attempt that started without a write, if it is still running. */
  countLate(): void {
    if (!this.#parts.count.isCounted) this.writeLate([]);
  }

  /** @internal Counts the attempt and writes in the background, if the attempt is still running. */
  writeLate(operations: readonly RequestOp[]): void {
    if (this.#state.phase !== "held") return;
    this.#parts.count.hasWritten ||= operations.length > 0;
    // The comparison keeps a write that a settlement overtakes from being reported as a lost claim.
    this.#writeCounted([this.#condition], operations).catch(() => undefined);
  }

  /**
   * Calls `handle` if the claim is lost or the visibility timeout expires before the received message is settled. Calls
   * it immediately if the message is no longer held.
   */
  onLost(handle: (reason: QuorateError) => void): void {
    if (this.held) this.#onLost = handle;
    else handle(this.#state.reason);
  }

  /**
   * Writes without settling the message.
   * @throws QuorateError `FENCED` if the message is no longer held; nothing is written
   */
  async write(operations: readonly MessageOperation[]): Promise<void> {
    const requests = toRequests(operations, "message.write", "operations");
    if (!this.held) throw this.#state.reason;
    const { claim, count, inGroup } = this.#parts;
    count.hasWritten = true;
    // A group's claim outlives the attempt, which may end while this write is in flight. Any other write also counts
    // the attempt, so that a checkpoint never exists without a count.
    const { succeeded } = await (inGroup
      ? claim.write({ request: { compare: [this.#condition], success: requests, failure: [] } })
      : this.#writeCounted([], requests));
    if (!succeeded) throw this.held ? claim.markLost() : fenced(this.#state.description);
  }

  /** @internal Rejects with `FENCED` unless the store still has the claim. */
  async assertClaimed(): Promise<void> {
    await this.#parts.claim.write({ request: { compare: [], success: [], failure: [] } });
  }

  /**
   * Acknowledges and deletes the message.
   * @param operations committed atomically with the acknowledgement: at most once, and only if the message is still
   * held
   */
  async ack(operations: readonly MessageOperation[] = []): Promise<void> {
    const requests = toRequests(operations, "message.ack", "operations");
    const { layout, message } = this.#parts;
    await this.#settle([...cleanupOps(layout, message.stored.envelope, message.messageId), ...requests]);
  }

  /**
   * @internal Ends the attempt with writes of the queue's owner, which delete or move the message. Not for a message in a
   * message group.
   * @throws QuorateError `CONFLICT` if a comparison fails; the message may still be held
   */
  settleWith(settlement: OwnerSettlement): Promise<void> {
    this.#state.beginSettlement();
    return this.#commitOwnerSettlement(settlement);
  }

  /** @internal Like `write`, for operations that move the message to a partition that shares the claim. Settle it only afterwards. */
  writeMove(partition: number, operations: readonly RequestOp[]): Promise<void> {
    const { layout, message, count } = this.#parts;
    // The move creates the message's key anew, and `mayHaveCrashed` ignores an older count. So this write repeats the count.
    count.isCounted = false;
    const stored = { ...message.stored, envelope: { ...message.stored.envelope, l: partition } };
    return this.rewrite(stored, operations, layout.message(partition, stored.envelope.p, message.messageId));
  }

  /** @internal Like `write`, for operations that store the same message in another form. */
  async rewrite(stored: Stored, operations: readonly RequestOp[], key: ByteString = this.stored.key): Promise<void> {
    const { message } = this.#parts;
    await this.write(operations);
    this.#parts = { ...this.#parts, message: { ...message, key, stored: { ...message.stored, ...stored } } };
  }

  /** Releases the message for redelivery. Later messages with the same key wait for it. */
  async retry(options: { readonly delayMs?: number } = {}): Promise<void> {
    const { delayMs = 0 } = checkOptions("message.retry", options, REDELIVER);
    return await this.retryWith(delayMs, () => []);
  }

  /**
   * @internal Like `retry`, but also commits the operations that `extraOps` returns for the message's new location.
   * They are not committed for a message in a message group.
   */
  async retryWith(delayMs: number, extraOps: (location: MessageLocation) => readonly RequestOp[]): Promise<void> {
    delayMs = delay(delayMs, "message.retryWith", "delayMs");
    this.#state.beginSettlement();
    await this.#requeue(delayMs, this.#parts.count.countOps(), extraOps);
  }

  /** Releases the message for redelivery after `delayMs`, like `retry`, but without using an attempt. */
  async snooze(delayMs: number): Promise<void> {
    delayMs = delay(delayMs, "message.snooze", "delayMs");
    this.#state.beginSettlement();
    await this.#requeue(delayMs, this.#parts.count.uncountOps(), () => []);
  }

  /**
   * Moves the message to the dead-letter queue without retrying.
   * @param operations additional operations, as in `ack`
   */
  async reject(reason: string, operations: readonly MessageOperation[] = []): Promise<void> {
    const requests = toRequests(operations, "message.reject", "operations");
    // Callers often pass what they caught, and JSON would store an Error as {}.
    if (typeof reason !== "string") reason = reasonOf(reason);
    await this.#settle([...this.#deadLetterOps(reason), ...requests]);
  }

  #deadLetterOps(reason: string): readonly RequestOp[] {
    const { layout, message, store, encryption } = this.#parts;
    const dead = { reason: sealReason(encryption, reason), at: store.clock.wallClock(), attempts: this.attempt };
    const value = encodeStored({ ...message.stored, envelope: { ...message.stored.envelope, dead } });
    return [deleteOp(layout.attempts(message.messageId)), putOp(layout.dead(message.messageId), value)];
  }

  /** Used by the consumer to release a prefetched message without counting an attempt. */
  async unused(): Promise<void> {
    this.#state.beginSettlement();
    this.#end("lose");
    await this.#release();
  }

  /**
   * @internal Like `settleWith`, for a message that stays where it is. The attempt is over at once, even if the write fails.
   * @param reason is reported to `onLost`
   */
  async releaseWith(settlement: OwnerSettlement, reason?: QuorateError): Promise<void> {
    this.#state.beginSettlement();
    if (reason === undefined) this.#end("lose");
    else this.#state.apply("lose", reason);
    await this.#commitOwnerSettlement(settlement);
  }

  #commitOwnerSettlement({ compare, success, wakeKeys, attempt }: OwnerSettlement): Promise<void> {
    const { count } = this.#parts;
    const countOps = attempt === "counted" ? count.countOps() : attempt === "uncounted" ? count.uncountOps() : [];
    return this.#commitSettlement(
      "removed",
      countOps.length === 0 ? success : countOps.concat(success),
      compare,
      wakeKeys,
    );
  }

  /** @internal See `ActiveConsumer`. */
  interrupt({ event, reason, onShutdown, failures }: Interruption): boolean {
    const facts = this.#facts(this.isRunning, onShutdown);
    const action = this.held ? this.#state.apply(event, reason, facts) : null;
    if (action === "release") this.#release().catch(() => undefined);
    if (action === "fail") {
      this.#remove(this.#deadLetterOps(CLOSED_IN_LAST_ATTEMPT)).then(
        () => failures.deadLettered(this.#parts.message.messageId, this.attempt, CLOSED_IN_LAST_ATTEMPT, reason),
        () => undefined,
      );
    }
    return actionOf(event, facts) === null;
  }

  #facts(hasStarted: boolean, onShutdown: Facts["onShutdown"] = "default"): Facts {
    const { isAbortable } = this.#state;
    return { source: "queue", onShutdown, hasStarted, isLast: this.#parts.count.isLast, isAbortable };
  }

  /** Ends the attempt without a call of `onLost`, because its holder has asked for that or gets an error. */
  #end(event: "commit" | "lose"): void {
    this.#onLost = null;
    this.#state.apply(event);
  }

  /** @internal The message as it was claimed. */
  get stored(): StoredMessage {
    return this.#parts.message;
  }

  async #writeCounted(compare: readonly Compare[], operations: readonly RequestOp[]): Promise<WriteResult> {
    const { claim, count } = this.#parts;
    const success = [...count.countOps(), ...operations];
    const result = await claim.write({ request: { compare, success, failure: [] } });
    if (result.succeeded) count.isCounted = true;
    return result;
  }

  /** Counts the attempt before its handler runs. Releases the message if that fails. */
  async #writeStart(): Promise<void> {
    if (this.#state.phase !== "held") return;
    const { layout, message, count, inGroup } = this.#parts;
    count.hasStarted = true;
    if (count.isSuspect(message.createRevision)) recordSuspectStart(this.#parts.claim.session);
    const compare = inGroup ? [isCreatedAt(message.key, message.createRevision)] : [];
    this.#starting = this.#writeCounted(compare, []).then(
      ({ succeeded, revision }) => {
        if (!succeeded || !inGroup) return;
        this.#fence = revision;
        this.#condition = comparison(layout.attempts(message.messageId), { modRevision: revision });
      },
      (error: unknown) => warnIfLasting(this.#parts.store.clock, this.#parts.source, "start an attempt", error),
    );
    await this.#starting;
    this.#starting = null;
    if (count.isCounted) return this.extend();
    if (this.#state.phase !== "held") return;
    this.#end("lose");
    await this.#parts.claim.drop([layout.wake(message.stored.envelope.l)]);
  }

  async #release(): Promise<void> {
    // A group's claim would still permit a start write that arrives after the release.
    if (this.#starting !== null) await this.#starting;
    await this.#commitSettlement("requeued", this.#parts.count.uncountOps());
  }

  #settle(success: readonly RequestOp[]): Promise<void> {
    this.#state.beginSettlement();
    return this.#remove(success);
  }

  #remove(success: readonly RequestOp[]): Promise<void> {
    const { message, inGroup } = this.#parts;
    // A message's own claim proves that the message exists, because both are deleted together. A group's claim does
    // not.
    const compare = inGroup ? [isCreatedAt(message.key, message.createRevision)] : [];
    return this.#commitSettlement("removed", [deleteOp(message.key), ...success], compare);
  }

  async #requeue(
    delayMs: number,
    countOps: readonly RequestOp[],
    extraOps: (location: MessageLocation) => readonly RequestOp[],
  ): Promise<void> {
    const { store, layout, message, inGroup, onEnd } = this.#parts;
    const { stored, messageId } = message;
    if (inGroup) {
      // To preserve order, the whole group waits until this consumer or the group's next holder retries the message.
      const ops = delayMs > 0 ? [...countOps, this.#parts.claim.backoffOp] : countOps;
      if (ops.length > 0) return await this.#commitSettlement({ retryInMs: delayMs }, ops);
      this.#end("commit");
      return onEnd({ retryInMs: delayMs });
    }
    const { l: partition, p: priority } = stored.envelope;
    const ready = { partition, priority, messageId };
    if (delayMs === 0) return await this.#commitSettlement("requeued", [...countOps, ...extraOps(ready)]);
    const dueMs = store.clock.wallClock() + delayMs;
    const putDelayed = putOp(layout.delayed(dueMs, messageId), encodeStored(stored));
    const additional = [...countOps, ...extraOps({ ...ready, dueMs })];
    await this.#commitSettlement("requeued", [deleteOp(message.key), putDelayed, ...additional]);
  }

  /** Requeues a message whose visibility timeout has expired. */
  async #expire(): Promise<void> {
    const { count } = this.#parts;
    const action = this.#state.apply("expire", undefined, this.#facts(count.hasStarted && !this.#isWaiting));
    if (action === "redeliver") await this.#requeue(0, count.countOps(), () => []);
    if (action === "release") await this.#release();
  }

  #commitSettlement(
    settlement: Settlement,
    success: readonly RequestOp[],
    compare: readonly Compare[] = [],
    otherWakeKeys: readonly ByteString[] = [],
  ): Promise<void> {
    const { claim, layout, message, inGroup, onEnd } = this.#parts;
    const wakeKeys = inGroup || settlement === "removed" ? otherWakeKeys : [layout.wake(message.stored.envelope.l)];
    const request = { compare, success: inGroup ? success : [claim.releaseOp].concat(success), failure: [] };
    const onWritten = ({ succeeded, revision }: WriteResult): Promise<never> | undefined => {
      // For a grouped message, the failure may mean only that the message is gone, so the claim is kept. If the group's
      // claim is lost too, the next write detects that.
      if (!succeeded) return this.#onNotCommitted((inGroup ? fenced : conditionFailed)(this.#state.description));
      this.#settledAt = revision;
      // Finish first, so that the end of the claim is not reported to `onLost` as a loss.
      this.#end("commit");
      onEnd(settlement);
      if (!inGroup) claim.end();
      return undefined;
    };
    return claim.write({ request, wakeKeys }).then(onWritten, (error: unknown) => this.#onNotCommitted(error));
  }

  async #onNotCommitted(error: unknown): Promise<never> {
    const { claim, layout, message, inGroup, onEnd } = this.#parts;
    if (this.held && !hasCode(error, "FENCED", "OUTCOME_UNKNOWN")) {
      this.#state.apply("refuse");
      this.extend();
    } else {
      // The application can no longer settle the message. If it still exists, it will be redelivered.
      this.#end("lose");
      if (!inGroup) await claim.drop([layout.wake(message.stored.envelope.l)]);
      onEnd(hasCode(error, "FENCED") ? "removed" : { retryInMs: 0 });
    }
    throw error;
  }
}
