/** Warns when background recovery keeps failing, because transactions in doubt keep their locks meanwhile. */

import { messageOf } from "../client/context/error-message.ts";
import { hasCode } from "../client/context/operation-context.ts";
import type { Clock } from "../environment.ts";
import { logOf } from "../shared/arguments/warning.ts";

const WARN_AFTER_MS = 15_000;
const REPEAT_MS = 300_000;

export class RecoveryFailures {
  readonly #clock: Clock;
  readonly #protocol: string;
  #failing: { readonly since: number; warnAt: number } | null = null;

  constructor(clock: Clock, protocol: "two-phase" | "three-phase") {
    this.#clock = clock;
    this.#protocol = protocol;
  }

  onPass(errors: readonly unknown[]): void {
    // A participant stays registered after the application has closed it.
    const error = errors.find((found) => !hasCode(found, "CLOSED"));
    const now = this.#clock.now();
    this.#failing = error === undefined ? null : (this.#failing ?? { since: now, warnAt: now + WARN_AFTER_MS });
    if (this.#failing === null || now < this.#failing.warnAt) return;
    this.#failing.warnAt = now + REPEAT_MS;
    logOf(this.#clock).warn(
      `recovery of ${this.#protocol} transactions has failed for ${Math.round((now - this.#failing.since) / 1_000)} s, ` +
        `so any that are in doubt keep their locks: ${messageOf(error)}; check that the participant is reachable and has a ` +
        "free connection, and see transactions.list()",
      "QUORATE_RECOVERY_FAILING",
    );
  }
}
