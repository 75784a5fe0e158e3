/** Collects what a claimed task's next record and its history say: its times, errors and postponement. */

import { parseStoredText } from "../../../../client/codec/serialize.ts";
import type { Delivery } from "../../../queue/delivery/delivery.ts";
import type { Finishing } from "../../format/events.ts";
import { fieldsOf } from "../../format/task/format.ts";
import {
  type History,
  historyOfJob,
  type Job,
  type OpenRecord,
  type TaskPostponement,
} from "../../format/task/record.ts";
import type { StoredText } from "../../format/task/stored-text.ts";
import { toTaskError, withFailure, withLostAttempts } from "../../format/task/task-error.ts";
import type { TaskWorkerParts } from "../shared/worker-parts.ts";
import { childFailureOf } from "./child-failure.ts";

/** Every client that awaits a result of the type receives the record. */
const MAX_POSTPONEMENT_LENGTH = 1_024;

export class TaskJournal {
  history: { -readonly [Name in keyof History]: History[Name] };
  /** Why the previous attempt failed. */
  lastReason: StoredText | undefined;
  /** The last error, as the task's parent gets it. */
  failure: Finishing["failure"];
  /** Why the task was postponed, until its handler runs again. */
  postponed: OpenRecord["postponed"];
  readonly #parts: TaskWorkerParts;
  readonly #delivery: Delivery<Job>;
  #dropped: History | undefined;
  #wasPostponed = false;
  #hasUnsavedErrors = false;

  constructor(parts: TaskWorkerParts, delivery: Delivery<Job>) {
    this.#parts = parts;
    this.#delivery = delivery;
    // Copies the input before the handler can modify it.
    this.history = historyOfJob(delivery.value, delivery.sentAt, delivery.priority);
  }

  get #now(): number {
    return this.#parts.typeContext.store.clock.wallClock();
  }

  /** The input as it was submitted, whatever the handler has done to its copy. */
  get input(): unknown {
    const { input = "" } = this.history;
    return input === "" ? undefined : parseStoredText(input);
  }

  get postponedBecause(): string | undefined {
    return this.postponed && this.#parts.typeContext.codec.cipher.showText(this.postponed.message);
  }

  /** How long the task was ready before this run. Valid after `recordStart`. */
  get queuedMs(): number {
    const { startedAt = 0, errors } = this.history;
    // A retry without a delay leaves the message unchanged.
    return startedAt - Math.max(fieldsOf(this.#delivery.stored.stored.envelope).readyAt, errors?.at(-1)?.failedAt ?? 0);
  }

  load({ errors, reason, postponed }: OpenRecord): void {
    [this.history.errors, this.lastReason, this.postponed] = [errors, reason, postponed];
    this.#wasPostponed = postponed !== undefined;
    this.#addLostAttempts();
  }

  /** An earlier attempt that was counted and has left no error has ended without an outcome. */
  #addLostAttempts(): void {
    const { errors = [] } = this.history;
    // With a reason but no errors, failures cannot be told from crashes.
    if (errors.length === 0 && this.lastReason !== undefined) return;
    const [first, last] = [(errors.at(-1)?.attempt ?? 0) + 1, this.#delivery.attempt - 1];
    if (first > last) return;
    this.history.errors = withLostAttempts(errors, first, last, this.#now);
    this.#hasUnsavedErrors = true;
  }

  /**
   * Ends a postponement. Returns whether the stored record is outdated. This attempt may crash too, or take long, so the
   * record cannot wait for its outcome.
   */
  takeChanges(): boolean {
    const hasChanges = this.#hasUnsavedErrors || this.postponed !== undefined;
    [this.#hasUnsavedErrors, this.postponed] = [false, undefined];
    return hasChanges;
  }

  recordStart(): void {
    this.history.startedAt = this.#now;
  }

  recordFailure(thrown: unknown): void {
    const failedAt = this.#now;
    const { errors = [], startedAt = failedAt } = this.history;
    const { attempt, value } = this.#delivery;
    if (errors.at(-1)?.attempt === attempt) return;
    const error = this.#parts.typeContext.codec.cipher.storeError(toTaskError(thrown));
    this.history.errors = withFailure(errors, { attempt, startedAt, failedAt, error });
    if (value.parent !== undefined)
      this.failure = childFailureOf(this.#parts, value.parent.type, thrown, value.hasErrorSpace);
  }

  /** @param isByDeploy whether the cause is known to last, so that it is reported at its first occurrence */
  recordPostponement({ code, message }: TaskPostponement, isCleanup: boolean, isByDeploy: boolean): void {
    const text =
      message.length > MAX_POSTPONEMENT_LENGTH ? `${message.slice(0, MAX_POSTPONEMENT_LENGTH - 1)}…` : message;
    const isTentative = !(this.#wasPostponed || isByDeploy) || undefined;
    this.postponed = { code, message: this.#parts.typeContext.codec.cipher.storeText(text), isCleanup, isTentative };
    const { postponements } = this.#parts.metrics;
    postponements.set(code, (postponements.get(code) ?? 0) + 1);
  }

  /** Leaves the history out, when the store rejects a write that includes it. */
  drop(): void {
    [this.#dropped, this.history, this.failure] = [this.history, {}, undefined];
  }

  /** Reverses `drop`, for a task that stays unfinished. */
  restore(): void {
    this.history = this.#dropped ?? this.history;
  }
}
