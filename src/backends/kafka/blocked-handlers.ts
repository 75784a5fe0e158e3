/**
 * Reports a session that expired because the event loop was blocked. The member then joins again and fetches as usual,
 * but it has recovered only once it settles the messages that it held: their handler may block again each time.
 */
import { logOf } from "../../shared/arguments/warning.ts";
import type { ConsumerProgress } from "./consumer-progress.ts";
import type { GroupContext } from "./context.ts";
import { eventLoopBlocked } from "./errors.ts";
import type { Window } from "./window.ts";

export class BlockedHandlers {
  readonly #group: GroupContext;
  readonly #progress: ConsumerProgress;
  #isSuspected = false;
  /** The offsets of the interrupted records that have not been settled since, by topic and partition. */
  #interrupted = new Map<string, Set<number>>();

  constructor(group: GroupContext, progress: ConsumerProgress) {
    this.#group = group;
    this.#progress = progress;
  }

  /** Returns the error that explains the expiry. */
  expired(blockedMs: number, windows: readonly Window[]): Error {
    const { description, sessionTtlMs } = this.#group;
    const error = eventLoopBlocked(description, blockedMs, sessionTtlMs);
    logOf(this.#group.cluster.progress.clock).warnOnce(
      error.message,
      "QUORATE_EVENT_LOOP_BLOCKED",
      `blocked ${description}`,
    );
    this.#isSuspected = true;
    this.#interrupted = new Map(windows.map((window) => [keyOf(window), new Set(window.heldOffsets())]));
    this.#progress.failed("handlers", error);
    return error;
  }

  settled(window: Window, offset: number): void {
    if (this.#isSuspected) this.#interrupted.get(keyOf(window))?.delete(offset);
  }

  /** Call it after each fetch. Records that another member has taken over or finished no longer count. */
  check(windows: readonly Window[]): void {
    if (!this.#isSuspected) return;
    const isWaiting = (window: Window): boolean =>
      [...(this.#interrupted.get(keyOf(window)) ?? [])].some((offset) => offset >= window.position);
    this.#isSuspected = windows.some(isWaiting);
    if (!this.#isSuspected) this.#progress.succeeded("handlers");
  }
}

function keyOf({ reader }: Window): string {
  return `${reader.topic} ${reader.partition}`;
}
