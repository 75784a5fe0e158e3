/** Warns about an outage, and about single tasks or messages that keep being refused, at most once a minute each. */
import type { Clock } from "../../../environment.ts";
import type { Fields } from "../../../shared/arguments/log-entry.ts";
import { logOf } from "../../../shared/arguments/warning.ts";
import type { WarningCode } from "../../../shared/arguments/warning-codes.ts";

const REPEAT_MS = 60_000;

export interface OutageSubject {
  /** Such as `task "mail"`. */
  readonly source: string;
  readonly item: "task" | "message";
  readonly fields?: Fields;
}

export class OutageWarnings {
  readonly #clock: Clock;
  readonly #subject: OutageSubject;
  #outageWarnedAt = Number.NEGATIVE_INFINITY;
  #itemWarnedAt = Number.NEGATIVE_INFINITY;
  #isRecoveryDue = false;

  constructor(clock: Clock, subject: OutageSubject) {
    this.#clock = clock;
    this.#subject = subject;
  }

  onOutage(reason: string, lastedMs: number): void {
    if (this.#clock.now() - this.#outageWarnedAt < REPEAT_MS) return;
    this.#outageWarnedAt = this.#clock.now();
    this.#isRecoveryDue = true;
    const state = lastedMs < 1_000 ? "is unavailable" : `has been unavailable for ${secondsOf(lastedMs)}`;
    this.#warn(
      `this worker ${state}: ${reason}; its ${this.#subject.item}s wait without using attempts, and it tries again with a backoff`,
      "QUORATE_WORKER_UNAVAILABLE",
    );
  }

  onRecovery(lastedMs: number): void {
    if (!this.#isRecoveryDue) return;
    this.#isRecoveryDue = false;
    this.#warn(`this worker is available again after ${secondsOf(lastedMs)}`, "QUORATE_WORKER_AVAILABLE");
  }

  /** @param heldKey the limit key whose slot the task keeps */
  onItem(name: string, reason: string, lastedMs: number, heldKey: string | undefined): void {
    if (lastedMs < REPEAT_MS || this.#clock.now() - this.#itemWarnedAt < REPEAT_MS) return;
    this.#itemWarnedAt = this.#clock.now();
    const { item } = this.#subject;
    const held =
      heldKey === undefined
        ? ""
        : `; it holds back the key ${JSON.stringify(heldKey)}, unless unavailable() gets scope: "task"`;
    this.#warn(
      `the ${item} ${JSON.stringify(name)} has been unable to run for ${secondsOf(lastedMs)}: ${reason}; it uses no attempts, so fix the cause or remove the ${item}${held}`,
      "QUORATE_TASK_UNAVAILABLE",
    );
  }

  #warn(problem: string, code: WarningCode): void {
    logOf(this.#clock).warn(`${this.#subject.source}: ${problem}`, code, this.#subject.fields);
  }
}

function secondsOf(ms: number): string {
  return `${Math.round(ms / 1_000)} s`;
}
