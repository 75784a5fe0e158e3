/**
 * Turns a consumer's claims into deliveries, and frees each claim's slot in the prefetch window when it ends.
 *
 *     message claim ─▶ one attempt ──────────────────────────────────────┬─▶ `deliverer.ts`
 *     group claim ───▶ one attempt after another (`message-group.ts`) ───┘
 *
 * A message that may have crashed a consumer can be delayed, as `../store/last-attempts.ts` describes.
 */

import { OperationContext } from "../../../client/context/operation-context.ts";
import { comparison } from "../../../client/kv/requests.ts";
import { logOf } from "../../../shared/arguments/warning.ts";
import { PayloadBudget } from "../../handlers/batches/payload-budget.ts";
import { warnIfLasting } from "../../handlers/retried-errors.ts";
import type { Starts } from "../../handlers/starts.ts";
import { isHidden } from "../../storage/layout.ts";
import type { Claimed, ClaimedGroup, ClaimedMessage } from "../claims/claimer.ts";
import type { Rotation } from "../claims/rotation.ts";
import { type ClaimedCount, isolationOf, mayHaveCrashed } from "../store/attempt-count.ts";
import type { Claim } from "../store/claim.ts";
import type { Settlement, StoredMessage } from "../store/delivery-parts.ts";
import { type Isolation, requestSuspectSlot, type SuspectSlot } from "../store/last-attempts.ts";
import type { PauseState } from "../store/pause.ts";
import { DEFAULT_PRIORITY } from "../store/send-options.ts";
import type { ConsumerParts } from "./consumer-options.ts";
import type { Deliverer, HeldMessage } from "./deliverer.ts";
import { type GroupReceiver, runGroup } from "./message-group.ts";
import { MAX_PARKED, PrefetchSlot, type PrefetchWindow } from "./prefetch-window.ts";

export interface DispatcherOptions {
  readonly queue: Pick<
    ConsumerParts<unknown>,
    "description" | "sessions" | "layout" | "lastAttempt" | "decode" | "rulesOf" | "batchCapacity" | "sharedSlots"
  >;
  readonly window: PrefetchWindow;
  readonly deliverer: Pick<Deliverer<unknown>, "deliver">;
  readonly pause: Pick<PauseState, "isPaused">;
  readonly starts: Starts;
  readonly rotation: Pick<Rotation, "recordGroupRepeats" | "recordReleased">;
  /** Aborted when the consumer closes. */
  readonly signal: AbortSignal;
}

export class Dispatcher {
  readonly #options: DispatcherOptions;
  readonly #payloads = new PayloadBudget();
  /** The suspects that wait for their isolation. Each promise resolves when its suspect may start, or is released. */
  readonly #waiting = new Map<SuspectSlot, Promise<unknown>>();

  constructor(options: DispatcherOptions) {
    this.#options = options;
  }

  /** Resolves when the messages are buffered or released. Does not wait for groups, delayed suspects or the payload budget. */
  async dispatch(claims: readonly Claimed[]): Promise<void> {
    const { window, queue } = this.#options;
    window.acquire(claims.length);
    const starting: Promise<void>[] = [];
    for (const claimed of claims) {
      if (claimed.type === "group") {
        this.#startGroup(claimed);
        continue;
      }
      const isolation = this.#isolationOf(claimed.message, claimed.count);
      const isBudgeted = this.#budgetedChunks(claimed.message) > 0;
      if (isolation !== null || isBudgeted || queue.sharedSlots !== undefined) {
        const prefetchSlot = new PrefetchSlot(window);
        const slot = isolation === null ? null : this.#requestSlot(claimed.claim, isolation, prefetchSlot);
        const started = this.#startMessage(claimed, prefetchSlot, slot);
        if (slot?.granted === undefined && !isBudgeted) starting.push(started);
      } else {
        const delivering = this.#options.deliverer.deliver(heldOf(claimed), this.#releaseSlot);
        if (delivering !== undefined) starting.push(delivering);
      }
    }
    // An eager start and a scan can both take the last free slot, so release any messages beyond the capacity.
    window.releaseSurplus();
    await Promise.all(starting);
  }

  /** Returns the suspects that wait for their isolation to the queue. */
  async releaseWaiting(): Promise<void> {
    const waiting = [...this.#waiting];
    for (const [slot] of waiting) slot.end();
    await Promise.all(waiting.map(([, decided]) => decided));
  }

  readonly #releaseSlot = (): void => this.#options.window.release();

  async #startMessage(claimed: ClaimedMessage, prefetchSlot: PrefetchSlot, slot: SuspectSlot | null): Promise<void> {
    const { queue, rotation } = this.#options;
    const { claim, message } = claimed;
    const { sharedSlots } = queue;
    const partition = message.stored.envelope.l;
    // No suspect has a slot of a shared limit while it waits, because other task types need those.
    let freeSharedSlot = slot?.granted === undefined ? sharedSlots?.add(message.messageId) : undefined;
    const takeSharedSlot = (): boolean => {
      freeSharedSlot = sharedSlots?.tryAdd(message.messageId);
      return sharedSlots === undefined || freeSharedSlot !== undefined;
    };
    const onSettled = (): void => {
      freeSharedSlot?.();
      // First, so that the next suspect finds the capacity.
      prefetchSlot.release();
      slot?.end();
    };
    if (slot?.granted !== undefined && !(await this.#awaitSlot(slot, claim, partition, takeSharedSlot))) {
      rotation.recordReleased(message.messageId);
      return onSettled();
    }
    try {
      await this.#deliver(heldOf(claimed), onSettled);
    } catch {
      // Release the claim, because it would otherwise block the message until the session ends.
      await claim.drop([queue.layout.wake(partition)]);
      onSettled();
    }
  }

  /**
   * Resolves with whether a suspect may start. If not, its claim is released, and it keeps its attempts and its position.
   * Waiting for capacity instead would use up its isolation, and keep it from consumers that are free.
   */
  #awaitSlot(slot: SuspectSlot, claim: Claim, partition: number, tryStart = (): boolean => true): Promise<boolean> {
    const { queue, pause } = this.#options;
    const decide = async (): Promise<boolean> => {
      const mayStart = (await slot.granted) === true && tryStart();
      if (!mayStart) {
        slot.end();
        await claim.drop([queue.layout.wake(partition)]);
      }
      this.#waiting.delete(slot);
      return mayStart;
    };
    if (pause.isPaused) slot.end();
    const decided = decide();
    this.#waiting.set(slot, decided);
    return decided;
  }

  /** Rejects only if the consumer or the claim ends while a large payload waits for its budget. */
  async #deliver(held: HeldMessage, onSettled: (settlement: Settlement) => void): Promise<void> {
    const { queue, signal, deliverer } = this.#options;
    const chunks = this.#budgetedChunks(held.message);
    if (!(chunks > 0)) return await deliverer.deliver(held, onSettled);
    using ctx = new OperationContext(queue.sessions.store.clock, { signal }, held.claim);
    const free = await this.#payloads.acquire(chunks, ctx);
    await deliverer.deliver(held, (settlement) => {
      free();
      onSettled(settlement);
    });
  }

  #budgetedChunks({ stored }: StoredMessage): number {
    return this.#options.queue.batchCapacity === undefined ? 0 : (stored.envelope.c ?? 0);
  }

  #startGroup(group: ClaimedGroup): void {
    const { queue, window, pause, signal, starts, rotation } = this.#options;
    const { claim, partition } = group;
    const prefetchSlot = new PrefetchSlot(window);
    const consumer: GroupReceiver = {
      deliver: ({ message, count, fence }, onSettled) => {
        // The group's claim outlives an attempt, so the attempt is fenced by the revision of its attempts key.
        const condition = comparison(queue.layout.attempts(message.messageId), { modRevision: fence });
        return this.#deliver({ claim, message, count, fence, condition, inGroup: true }, onSettled);
      },
      isClosing: () => signal.aborted || window.isStalled || pause.isPaused,
      park: () => {
        prefetchSlot.park();
        if (prefetchSlot.isParked) return;
        logOf(queue.sessions.store.clock).warnOnce(
          `${queue.description}: more than ${MAX_PARKED} keys wait for a retry or snooze in one consumer, so ` +
            "each further one delays other messages; add consumers, or shorten the delays",
          "QUORATE_WORKER_STALLED",
        );
      },
      // A group that could not be parked has blocked a slot for its whole delay.
      tryUnpark: () => prefetchSlot.isParked && prefetchSlot.tryUnpark(),
      recordRepeats: () => rotation.recordGroupRepeats(DEFAULT_PRIORITY),
      isolate: async (message, count) => {
        const isolation = this.#isolationOf(message, count);
        if (isolation === null) return null;
        const slot = this.#requestSlot(claim, isolation, prefetchSlot);
        if (slot.granted !== undefined) await this.#awaitSlot(slot, claim, partition);
        return slot.end;
      },
      fetch: (write) => starts.fetch(1, (atOnce) => write(atOnce > 0)),
    };
    runGroup(queue.sessions.store, queue.layout, group, consumer)
      // The claim is lost or released, so another consumer takes the group. Its deliveries report the loss.
      .catch((error: unknown) =>
        warnIfLasting(queue.sessions.store.clock, queue.description, "deliver a message group", error),
      )
      .finally(() => prefetchSlot.release());
  }

  #requestSlot(claim: Claim, isolation: Isolation, prefetchSlot: PrefetchSlot): SuspectSlot {
    const { queue, signal } = this.#options;
    return requestSuspectSlot(claim, isolation, signal, {
      queue: queue.layout.prefix,
      park: () => prefetchSlot.park(),
      tryUnpark: () => prefetchSlot.tryUnpark(),
    });
  }

  /** Returns null unless the message is a suspect, and will be handled. */
  #isolationOf({ stored, createRevision }: StoredMessage, { prior }: ClaimedCount): Isolation | null {
    if (!mayHaveCrashed(prior, createRevision)) return null;
    const { envelope, payload } = stored;
    const { lastAttempt, decode, rulesOf } = this.#options.queue;
    if (rulesOf === undefined) return isolationOf(prior, lastAttempt, false);
    // A large task's own limit is in chunks that are not read yet, so this attempt may be its last.
    const isLarge = (envelope.c ?? 0) > 0;
    try {
      const limit = isLarge ? lastAttempt : rulesOf(decode(payload)).lastAttempt;
      const isolation = isolationOf(prior, limit, isHidden(envelope.l));
      if (isolation === "exclusive") return "long";
      return isLarge ? "exclusive" : isolation;
    } catch {
      // No handler runs for an unreadable task. The deliverer reports it.
      return null;
    }
  }
}

function heldOf({ claim, message, count }: ClaimedMessage): HeldMessage {
  return { claim, message, count, fence: claim.fence, condition: claim.condition, inGroup: false };
}
