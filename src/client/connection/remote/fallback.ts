/**
 * Decides when a store with `followMembers` may connect to learned addresses: from the time that every given endpoint
 * has kept failing for a moment, until the store uses one of them again.
 */
import type { Clock, Scheduled } from "../../../environment.ts";
import type { Dialler } from "../channel.ts";
import type { Member } from "./member.ts";

/** Outlasts a reconnection. */
const UNREACHABLE_MS = 1_000;
/** Applies while a given member responds but fails calls. Outlasts an ordinary election. */
const FAILING_MS = 3_000;

export class Fallback {
  /** The addresses of the members that are not among the given endpoints. */
  learned: readonly Dialler[] = [];
  readonly #clock: Clock;
  readonly #onDue: () => void;
  #isActive = false;
  #failedAt: number | null = null;
  #timer: Scheduled | null = null;

  /** @param onDue must call `update` */
  constructor(clock: Clock, onDue: () => void) {
    this.#clock = clock;
    this.#onDue = onDue;
  }

  /**
   * Returns the learned addresses that may be dialled now.
   * @param members in order of preference
   */
  update(members: readonly Member[]): readonly Dialler[] {
    this.close();
    const given = members.filter(({ dialler }) => !dialler.isLearned);
    if (this.learned.length === 0 || given.some(({ hasFailed }) => !hasFailed)) {
      this.#failedAt = null;
      const inUse = members.find(({ connected, hasFailed }) => connected !== null && !hasFailed);
      if (inUse !== undefined && given.includes(inUse)) this.#isActive = false;
    } else if (!this.#isActive) {
      const now = this.#clock.now();
      this.#failedAt ??= now;
      const waitMs =
        this.#failedAt + (given.some(({ isResponsive }) => isResponsive) ? FAILING_MS : UNREACHABLE_MS) - now;
      if (waitMs < 1) this.#isActive = true;
      else this.#timer = this.#clock.after(waitMs, this.#onDue);
    }
    return this.#isActive ? this.learned : [];
  }

  close(): void {
    this.#timer?.cancel();
    this.#timer = null;
  }
}
