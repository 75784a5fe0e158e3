/**
 * Tracks the locks and permits of a task's handler. A suspended handler never reaches its `finally` blocks, so the
 * worker releases them. A hold belongs to the async context that called `acquire`.
 */
import type { QuorateError } from "../../errors.ts";
import { AsyncVariable } from "./async-variable.ts";
import { ignoreIfUnhandled } from "./expected-rejections.ts";

export interface ScopedHold {
  readonly what: string;
  readonly signal: AbortSignal;
  giveUp(createReason: () => QuorateError): Promise<void>;
}

/** The acquisitions that a handler starts between two releases of its scope. */
export class HoldGroup {
  readonly holds: Set<ScopedHold> = new Set();
  /** Set by the release. Releases holds that are granted later, and returns the error for their caller. */
  refuse: ((holds: readonly ScopedHold[]) => QuorateError) | null = null;

  /** @throws QuorateError if the scope was released during the acquisition */
  add(holds: readonly ScopedHold[]): void {
    if (this.refuse !== null) throw this.refuse(holds);
    for (const hold of holds) {
      if (hold.signal.aborted) continue;
      this.holds.add(hold);
      hold.signal.addEventListener("abort", () => this.holds.delete(hold), { once: true });
    }
  }
}

/** It references no callback of the scope, because a connection that the handler opens retains it. */
interface Owner {
  group: HoldGroup | null;
}

const currentOwner = new AsyncVariable<Owner>();

export class HoldScope {
  readonly #owner: Owner = { group: null };
  readonly #onReleased: (description: string) => void;
  readonly #onRefused: (() => void) | undefined;

  /**
   * @param onRefused called when an acquisition that was pending at `release` is granted, and rejects. The task was
   * suspended too early and must be resumed, even if the handler swallows the rejection.
   */
  constructor(onReleased: (description: string) => void, onRefused?: () => void) {
    this.#onReleased = onReleased;
    this.#onRefused = onRefused;
  }

  run<T>(handler: () => T): T {
    return currentOwner.run(this.#owner, handler);
  }

  /**
   * Releases what the handler holds. A pending acquisition is released when it is granted, and rejects with `reason`.
   * Later acquisitions are left to the next call, because they may come from a timer that outlives the handler.
   */
  release(reason: QuorateError): void {
    const { group } = this.#owner;
    if (group === null) return;
    this.#owner.group = null;
    group.refuse = (holds) => {
      this.#giveUp(holds, reason);
      this.#onRefused?.();
      ignoreIfUnhandled(reason);
      return reason;
    };
    this.#giveUp(group.holds, reason);
  }

  #giveUp(holds: Iterable<ScopedHold>, reason: QuorateError): void {
    for (const hold of holds) {
      // A release is retried until it succeeds or its lease ends.
      outsideHoldScope(() => hold.giveUp(() => reason)).catch(() => undefined);
      this.#onReleased(hold.what);
    }
  }
}

/** Runs code whose locks are not the calling handler's, such as a step or a callback of background work. */
export function outsideHoldScope<T>(run: () => T): T {
  return currentOwner.run(undefined, run);
}

/** Returns the group for an acquisition that starts now, or null outside a handler. */
export function currentHoldGroup(): HoldGroup | null {
  const owner = currentOwner.get();
  if (owner === undefined) return null;
  owner.group ??= new HoldGroup();
  return owner.group;
}
