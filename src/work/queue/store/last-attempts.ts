/**
 * Isolates poison messages. When a consumer crashes, each message it was handling loses an attempt, and becomes a suspect.
 * A client therefore keeps the last attempt of a suspect apart from all other suspects, of any queue, task type or topic,
 * so that only the message that causes the crash is dead-lettered. Suspects with attempts to spare run together.
 *
 * Slots are granted in order, like a read-write lock that expires. An expired slot still keeps the last attempt of a task
 * apart from other suspects, because a task can take minutes to exhaust the memory.
 *
 * A suspect that waits is parked, so that its consumer can take new work. Only a last attempt that waits for a running one
 * of its own queue is not. Otherwise one process would claim all of a queue's last attempts, and run them one at a time.
 */

import { OperationContext } from "../../../client/context/operation-context.ts";
import type { Session } from "../../../client/session/session.ts";
import type { Scheduled } from "../../../environment.ts";
import type { Claim } from "./claim.ts";

/** If the process survives the latest start for this many ms, the next attempts may start. */
const ISOLATION_MS = 5_000;
/** The same, if one of two attempts is a task's last. */
const LONG_ISOLATION_MS = 600_000;

/** `long` is like `exclusive`, but lasts longer. */
export type Isolation = "long" | "exclusive" | "shared";

export interface SuspectSlot {
  /**
   * Undefined if the attempt may start at once. Resolves with false if the slot ends first: by `end`, with the consumer or
   * the claim, or because the `Waiter` has no capacity.
   */
  readonly granted: Promise<boolean> | undefined;
  /** Call it when the attempt has ended, or to stop waiting. */
  readonly end: () => void;
}

/** The capacity that a claimed suspect takes in its consumer. Both methods are idempotent, and must not end a slot. */
export interface Waiter {
  /** Identifies the queue or task type. */
  readonly queue: string;
  /** Frees the capacity. */
  park(): void;
  /** Takes the capacity back. Returns false if other work uses it. */
  tryUnpark(): boolean;
}

interface Request {
  readonly isolation: Isolation;
  readonly waiter: Waiter | undefined;
  /** Called when the request is granted or removed. */
  onDecided?: () => void;
}

/** A session represents a process. */
const slotsBySession = new WeakMap<Session, Slots>();

/** @param signal aborted when the consumer closes */
export function requestSuspectSlot(
  claim: Claim,
  isolation: Isolation,
  signal: AbortSignal,
  waiter?: Waiter,
): SuspectSlot {
  const { session } = claim;
  const slots = slotsBySession.get(session) ?? new Slots(session);
  slotsBySession.set(session, slots);
  const request: Request = { isolation, waiter };
  const end = (): void => slots.remove(request);
  const wait = async (): Promise<boolean> => {
    try {
      using ctx = new OperationContext(session.store.clock, { signal }, claim);
      await ctx.race(new Promise<void>((resolve) => (request.onDecided = resolve)));
    } catch {
      // The consumer or the claim has ended.
      end();
    }
    return slots.isGranted(request);
  };
  return { granted: slots.add(request) ? undefined : wait(), end };
}

/** Extends the granted slots, because a suspect may have spent most of its slot waiting for a free handler. */
export function recordSuspectStart(session: Session): void {
  slotsBySession.get(session)?.recordStart();
}

class Slots {
  readonly #session: Session;
  readonly #waiting = new Set<Request>();
  readonly #granted = new Set<Request>();
  /** The attempts that are still running after `ISOLATION_MS`. */
  readonly #expired = new Map<Request, Scheduled>();
  /** The requests that are not shared, in any of those states. */
  readonly #lastAttempts = new Set<Request>();
  #isExclusive = false;
  /** One for each grant, so that a message that keeps returning cannot extend the slots for ever. */
  #extensions = 0;
  #expiry: Scheduled | undefined;

  constructor(session: Session) {
    this.#session = session;
  }

  /** Returns whether the request is granted at once. */
  add(request: Request): boolean {
    this.#waiting.add(request);
    if (request.isolation !== "shared") this.#lastAttempts.add(request);
    this.#update();
    if (request.isolation === "shared" && this.#waiting.has(request)) request.waiter?.park();
    return this.isGranted(request);
  }

  isGranted(request: Request): boolean {
    return this.#granted.has(request) || this.#expired.has(request);
  }

  remove(request: Request): void {
    if (this.#delete(request)) this.#update();
  }

  recordStart(): void {
    if (this.#extensions === 0) return;
    this.#extensions -= 1;
    this.#restartExpiry();
  }

  #delete(request: Request): boolean {
    this.#expired.get(request)?.cancel();
    this.#lastAttempts.delete(request);
    request.onDecided?.();
    return this.#granted.delete(request) || this.#waiting.delete(request) || this.#expired.delete(request);
  }

  #update(): void {
    this.#grant();
    // A request that was removed may have blocked those behind it.
    while (this.#parkLastAttempts()) this.#grant();
  }

  /** Parks or unparks each last attempt that waits. Removes those that find no capacity, and returns whether there were any. */
  #parkLastAttempts(): boolean {
    const { size } = this.#lastAttempts;
    const running = new Set<string | undefined>();
    // Grants are in order, so the running attempts come first.
    for (const request of this.#lastAttempts) {
      const { waiter } = request;
      if (!this.#waiting.has(request)) running.add(waiter?.queue);
      else if (!running.has(waiter?.queue)) waiter?.park();
      else if (waiter?.tryUnpark() === false) this.#delete(request);
    }
    return this.#lastAttempts.size < size;
  }

  #grant(): void {
    if (this.#granted.size === 0) {
      this.#expiry?.cancel();
      this.#extensions = 0;
    }
    for (const request of this.#waiting) {
      const isExclusive = request.isolation !== "shared";
      if (this.#granted.size > 0 && (isExclusive || this.#isExclusive)) return;
      // A long attempt starts only without others, so it is the first.
      const [oldest] = this.#expired.keys();
      if (oldest !== undefined && (request.isolation === "long" || oldest.isolation === "long")) return;
      if (request.waiter?.tryUnpark() === false) {
        this.#delete(request);
        continue;
      }
      this.#isExclusive = isExclusive;
      this.#waiting.delete(request);
      this.#granted.add(request);
      this.#extensions += 1;
      this.#restartExpiry();
      request.onDecided?.();
    }
  }

  #restartExpiry(): void {
    this.#expiry?.cancel();
    const { clock } = this.#session.store;
    this.#expiry = clock.after(ISOLATION_MS, () => {
      for (const request of this.#granted) {
        const timer = clock.after(LONG_ISOLATION_MS - ISOLATION_MS, () => this.remove(request));
        this.#expired.set(request, timer);
      }
      this.#granted.clear();
      this.#update();
    });
  }
}
