/**
 * Completes a task or a step in the application's SQL transaction.
 *
 *     store the result under the claim ─▶ the transaction records its key ─▶ commit ───▶ the result holds
 *                                                                            rollback ─▶ it is deleted
 *
 * The holder asks the database which has happened, whatever the function returns or throws. So does every later holder,
 * before it does anything else with the task.
 */
import { GrpcStatus, QuorateError } from "../../../../errors.ts";
import { invalidArgument } from "../../../../shared/arguments/check.ts";
import type { ByteString } from "../../../../shared/wire/kv.ts";
import { fenced } from "../../../session/errors.ts";
import type { Delivery } from "../../queue/delivery.ts";
import { checkSize, type Job } from "../state/record.ts";
import { type Completion, decodeItem, encodeItem, PATHS, type Step, stepsIn } from "../state/step-format.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import type { StepLog } from "./step-log.ts";

/** The method through which a backend completes the context of a step. */
export const COMPLETE: unique symbol = Symbol("complete");

/** Fences the transaction with the context of the task, and records the key in it. */
export type RecordCompletion = (key: ByteString, task: object) => Promise<void>;

export interface Completable {
  [COMPLETE](result: unknown, record: RecordCompletion): Promise<void>;
}

/** A transaction that completes several tasks of this worker. One check of its outcome serves them all. */
export interface SharedTransaction {
  readonly lock: ByteString;
  hasCommitted?: Promise<boolean | null | undefined>;
}

export interface StoredCompletion extends Completion {
  readonly path: ByteString;
}

interface Parts {
  readonly typeContext: TaskTypeContext;
  readonly delivery: Delivery<Job>;
  readonly log: StepLog;
}

export class Completions {
  readonly #parts: Parts;
  /** The latest completion of each step, by its path, and that of the task under the empty string. */
  readonly #pending = new Map<ByteString, StoredCompletion>();
  /** The completions whose `prepare` is in flight. The database does not know their transactions yet. */
  readonly #recording = new Set<StoredCompletion>();
  /** The transaction of the task's latest completion, if that is shared. */
  #shared: SharedTransaction | undefined;
  #count = 0;
  #isClosed = false;

  constructor(parts: Parts) {
    this.#parts = parts;
    for (const [path, stored] of parts.log.data) {
      if (!path.startsWith(PATHS.completions)) continue;
      const completion = { ...decodeItem<Completion>(path, stored), path };
      this.#pending.set(targetOf(completion.step), completion);
    }
  }

  get isEmpty(): boolean {
    return this.#pending.size === 0;
  }

  has(step?: Step): boolean {
    return !this.isEmpty && this.#pending.has(targetOf(step));
  }

  /**
   * The transaction must not commit if this throws.
   * @param hasEnded whether the function has ended, so that its completion may have been resolved without this call
   */
  async prepare(
    given: Omit<Completion, "attempt">,
    hasEnded: () => boolean,
    record: (key: ByteString) => Promise<void>,
    shared?: SharedTransaction,
  ): Promise<void> {
    const { typeContext, delivery, log } = this.#parts;
    const { step } = given;
    const assertRunning = (): void => {
      if (this.#isClosed || hasEnded()) throw fenced(describe(step));
    };
    const completion = { ...given, attempt: delivery.attempt, lock: shared?.lock };
    const encoded = encodeItem(completion);
    checkSize(encoded.length, `tx.complete: the result of ${describe(step)}, with its effects,`);
    assertRunning();
    if (this.has(step)) {
      await this.#resolve(step, false);
      assertRunning();
    }
    if (this.has(step)) {
      throw invalidArgument(
        `tx.complete: another call has completed ${describe(step)}, or its transaction is still open; call it again only after a rollback`,
      );
    }
    const path = `${PATHS.completions}${delivery.fence}.${++this.#count}`;
    const stored = { ...completion, path };
    this.#pending.set(targetOf(step), stored);
    if (step === undefined) this.#shared = shared;
    this.#recording.add(stored);
    try {
      await log.put(new Map([[path, encoded]]));
      await record(typeContext.keys.steps(delivery.value.id) + path);
    } finally {
      this.#recording.delete(stored);
    }
    assertRunning();
  }

  /** Returns the completion of a step if its transaction has committed. The caller deletes it when it stores the step. */
  resolve(step: Step): Promise<StoredCompletion | null> {
    return this.#resolve(step, true);
  }

  /** Refuses further completions. */
  close(): void {
    this.#isClosed = true;
  }

  /** Stores the steps that have committed, and returns the task's own completion if that has. No step may be running. */
  async resolveAll(): Promise<Completion | null> {
    const { log, typeContext } = this.#parts;
    await log.flush();
    for (const [target, { step, path, value, effects, attempt }] of this.#pending) {
      if (step === undefined) continue;
      if (log.data.has(path) && (await this.resolve(step)) !== null) {
        const finished =
          1 + stepsIn(log.data).reduce((last, each) => Math.max(last, each.finished ?? each.started), step.started);
        const finishedAt = typeContext.store.clock.wallClock();
        await log.write({
          step: { ...step, state: "done", value, effects, attempt, finished, finishedAt },
          consumed: [path],
        });
      }
      this.#pending.delete(target);
    }
    const own = await this.#resolve(undefined, true);
    if (own !== null) log.data.set(own.path, encodeItem({ ...own, isCommitted: true }));
    return own;
  }

  async #resolve(step: Step | undefined, waits: boolean): Promise<StoredCompletion | null> {
    const { log } = this.#parts;
    const completion = this.#pending.get(targetOf(step));
    if (completion === undefined || (!waits && this.#recording.has(completion))) return null;
    if (completion.isCommitted === true) return completion;
    const shared = step === undefined && waits ? this.#shared : undefined;
    const checking = shared?.hasCommitted ?? this.#hasCommitted(completion, waits);
    if (shared !== undefined) shared.hasCommitted = checking;
    const isCommitted = await checking;
    if (isCommitted === true) return completion;
    if (isCommitted !== null && this.#pending.get(targetOf(step)) === completion) {
      this.#pending.delete(targetOf(step));
      await log.put(new Map([[completion.path, null]]));
    }
    return null;
  }

  /** Returns undefined if a backup has brought the task to another kind of store. */
  async #hasCommitted({ path, lock }: StoredCompletion, waits: boolean): Promise<boolean | null | undefined> {
    const { typeContext, delivery } = this.#parts;
    const [server, call] = [typeContext.store.databaseServer, { signal: delivery.signal }];
    if (lock !== undefined && (await server?.hasCommitted?.(lock, waits, call)) === null) return null;
    const isCommitted = await server?.hasCommitted?.(typeContext.keys.steps(delivery.value.id) + path, waits, call);
    // The database forgets the commit once a later holder has finished this task. The other tasks must not take that for a rollback.
    if (lock !== undefined && isCommitted === false) await delivery.assertClaimed();
    return isCommitted;
  }
}

/** The error of a function that has returned although its transaction did not commit. */
export function notCommitted(step?: Step): QuorateError {
  const message = `${describe(step)} has returned, but the transaction of its tx.complete() did not commit: await that call and then COMMIT, which rolls back if a statement has failed`;
  return new QuorateError("FAILED_PRECONDITION", GrpcStatus.failedPrecondition, message);
}

function targetOf(step: Step | undefined): ByteString {
  return step === undefined ? "" : PATHS.step(step);
}

function describe(step: Step | undefined): string {
  return step === undefined ? "the task" : `the step ${JSON.stringify(step.name)}`;
}
