/**
 * Turns a consumer's claims into deliveries, and frees each claim's slot in the prefetch window when it ends.
 *
 *     message claim ─▶ one attempt ──────────────────────────────────────┬─▶ `deliverer.ts`
 *     group claim ───▶ one attempt after another (`message-group.ts`) ───┘
 *
 * A message that may have crashed a consumer can be delayed, as `../store/last-attempts.ts` describes.
 */

import { logOf } from "../../../../shared/arguments/warning.ts";
import { OperationContext } from "../../../context/operation-context.ts";
import { comparison } from "../../../kv/requests.ts";
import { PayloadBudget } from "../../handlers/batches/payload-budget.ts";
import { warnIfLasting } from "../../handlers/retried-errors.ts";
import type { Starts } from "../../handlers/starts.ts";
import type { Claimed, ClaimedGroup, ClaimedMessage } from "../claims/claimer.ts";
import type { Rotation } from "../claims/rotation.ts";
import { type ClaimedCount, isolationOf, mayHaveCrashed } from "../store/attempt-count.ts";
import type { Claim } from "../store/claim.ts";
import type { Settlement, StoredMessage } from "../store/delivery-parts.ts";
import { type Isolation, requestSuspectSlot, type SuspectSlot } from "../store/last-attempts.ts";
import { isHidden } from "../store/layout.ts";
import type { PauseState } from "../store/pause.ts";
import { DEFAULT_PRIORITY } from "../store/send-options.ts";
import type { ConsumerParts } from "./consumer-options.ts";
import type { Deliverer, HeldMessage } from "./deliverer.ts";
import { type GroupReceiver, runGroup } from "./message-group.ts";
import { MAX_PARKED_GROUPS, type PrefetchWindow } from "./prefetch-window.ts";

export interface DispatcherOptions {
  readonly queue: Pick<
    ConsumerParts<unknown>,
    "description" | "sessions" | "layout" | "lastAttempt" | "decode" | "rulesOf" | "batchCapacity" | "sharedSlots"
  >;
  readonly window: PrefetchWindow;
  readonly deliverer: Pick<Deliverer<unknown>, "deliver">;
  readonly pause: Pick<PauseState, "isPaused">;
  readonly starts: Starts;
  readonly rotation: Pick<Rotation, "recordGroupRepeats">;
  /** Aborted when the consumer closes. */
  readonly signal: AbortSignal;
}

export class Dispatcher {
  readonly #options: DispatcherOptions;
  readonly #payloads = new PayloadBudget();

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
      const slot = this.#slotFor(claimed.claim, claimed.message, claimed.count);
      if (slot?.granted !== undefined || this.#budgetedChunks(claimed.message) > 0)
        void this.#startMessage(claimed, slot);
      else if (slot !== null || queue.sharedSlots !== undefined) starting.push(this.#startMessage(claimed, slot));
      else {
        const delivering = this.#options.deliverer.deliver(heldOf(claimed), this.#releaseSlot);
        if (delivering !== undefined) starting.push(delivering);
      }
    }
    // An eager start and a scan can both take the last free slot, so release any messages beyond the capacity.
    window.releaseSurplus();
    await Promise.all(starting);
  }

  readonly #releaseSlot = (): void => this.#options.window.release();

  async #startMessage(claimed: ClaimedMessage, slot: SuspectSlot | null): Promise<void> {
    const { queue, window } = this.#options;
    const { claim, message } = claimed;
    const freeSharedSlot = queue.sharedSlots?.add(message.messageId);
    const onSettled = (): void => {
      freeSharedSlot?.();
      slot?.end();
      window.release();
    };
    try {
      if (slot?.granted !== undefined) await slot.granted;
      await this.#deliver(heldOf(claimed), onSettled);
    } catch {
      // Release the claim, because it would otherwise block the message until the session ends.
      await claim.drop([queue.layout.wake(message.stored.envelope.l)]);
      onSettled();
    }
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
    const { claim } = group;
    let isParked = false;
    const consumer: GroupReceiver = {
      deliver: ({ message, count, fence }, onSettled) => {
        // The group's claim outlives an attempt, so the attempt is fenced by the revision of its attempts key.
        const condition = comparison(queue.layout.attempts(message.messageId), { modRevision: fence });
        return this.#deliver({ claim, message, count, fence, condition, inGroup: true }, onSettled);
      },
      isClosing: () => signal.aborted || window.isStalled || pause.isPaused,
      park: () => {
        isParked = window.tryPark();
        if (isParked) return;
        logOf(queue.sessions.store.clock).warnOnce(
          `${queue.description}: more than ${MAX_PARKED_GROUPS} keys wait for a retry or snooze in one consumer, so ` +
            "each further one delays other messages; add consumers, or shorten the delays",
          "QUORATE_WORKER_STALLED",
        );
      },
      tryUnpark: () => {
        // A group that could not be parked has blocked a slot for its whole delay.
        if (!isParked) return false;
        isParked = !window.tryUnpark();
        return !isParked;
      },
      recordRepeats: () => rotation.recordGroupRepeats(DEFAULT_PRIORITY),
      isolate: async (message, count) => {
        const slot = this.#slotFor(claim, message, count);
        if (slot?.granted !== undefined) await slot.granted;
        return slot?.end ?? null;
      },
      fetch: (write) => starts.fetch(1, (atOnce) => write(atOnce > 0)),
    };
    runGroup(queue.sessions.store, queue.layout, group, consumer)
      // The claim is lost or released, so another consumer takes the group. Its deliveries report the loss.
      .catch((error: unknown) =>
        warnIfLasting(queue.sessions.store.clock, queue.description, "deliver a message group", error),
      )
      .finally(() => (isParked ? window.removeParked() : window.release()));
  }

  #slotFor(claim: Claim, message: StoredMessage, count: ClaimedCount): SuspectSlot | null {
    const isolation = mayHaveCrashed(count.prior, message.createRevision) ? this.#isolationOf(message, count) : null;
    return isolation === null ? null : requestSuspectSlot(claim, isolation, this.#options.signal);
  }

  #isolationOf({ stored: { envelope, payload } }: StoredMessage, { prior }: ClaimedCount): Isolation | null {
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
