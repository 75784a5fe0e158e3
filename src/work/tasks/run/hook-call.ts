/**
 * One call of a hook.
 *
 *     enter() ─▶ the hook ─▶ next() ─▶ the work          end() ─▶ next() settles ─▶ the hook returns ─▶ the outcome is stored
 *
 * Only `end()` settles `next()`, because a suspended handler never ends, and one that has returned may still fail.
 */
import { reasonOf } from "../../../client/context/error-message.ts";
import { snoozeDelayOf } from "../../../client/context/snooze.ts";
import type { Clock } from "../../../environment.ts";
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { logOf } from "../../../shared/arguments/warning.ts";
import type { HookedRun, HookOutcome } from "./hooks.ts";

/** How long a hook may take after `next()` has settled. */
const HOOK_END_MS = 30_000;

export interface HookFailure {
  readonly thrown: unknown;
}

export class HookCall<Call extends HookedRun> {
  readonly #kind: "run" | "step";
  readonly #call: Call;
  readonly #clock: Clock;
  readonly #next = Promise.withResolvers<void>();
  /** Set once the hook has started the work, and resolves when the hook has ended. */
  #returned: Promise<HookFailure | null> | null = null;
  #ending: Promise<HookFailure | null> | null = null;
  /** It stands even if the hook catches it: the first call's transaction may have been rolled back. */
  #repetition: HookFailure | null = null;

  constructor(kind: "run" | "step", call: Omit<Call, "outcome">, clock: Clock) {
    this.#kind = kind;
    this.#call = { ...call, outcome: null } as Call;
    this.#clock = clock;
    this.#next.promise.catch(() => undefined);
  }

  /** Calls `work` in the hook's context. Settles like `work`, or rejects if the hook ends without calling `next()`. */
  enter(hook: (call: Call, next: () => Promise<void>) => unknown, work: () => unknown): Promise<unknown> {
    const { promise, resolve, reject } = Promise.withResolvers<unknown>();
    const returned = Promise.withResolvers<HookFailure | null>();
    let hasEnded = false;
    const next = (): Promise<void> => {
      if (this.#returned !== null) {
        this.#repetition ??= { thrown: this.#misuse("has called next() twice: let the task or step retry instead") };
        const refused = Promise.reject(this.#repetition.thrown);
        refused.catch(() => undefined);
        return refused;
      }
      if (hasEnded || this.#ending !== null) return this.#next.promise;
      this.#returned = returned.promise;
      resolve(new Promise((settle) => settle(work())));
      return this.#next.promise;
    };
    const onEnd = (failure: HookFailure | null): void => {
      hasEnded = true;
      returned.resolve(failure);
      if (this.#returned === null)
        reject(failure ? failure.thrown : this.#misuse("has returned without calling next()"));
      else if (this.#ending === null) this.#warn("has ended before next() settled: await or return next()");
    };
    new Promise((settle) => settle(hook(this.#call, next))).then(
      (value) => onEnd(snoozeDelayOf(value) === undefined ? null : { thrown: value }),
      (thrown: unknown) => onEnd({ thrown }),
    );
    return promise;
  }

  /**
   * Settles `next()`, and waits for the hook. Returns the error with which a success must be replaced, if there is one.
   * Only the first call's outcome counts, so after a failure, that is its error.
   */
  end(outcome: HookOutcome, error?: unknown): Promise<HookFailure | null> {
    return (this.#ending ??= this.#end(outcome, error));
  }

  async #end(outcome: HookOutcome, error: unknown): Promise<HookFailure | null> {
    Object.assign(this.#call, { outcome });
    const isSuccess = outcome === "done" || outcome === "continued";
    if (isSuccess || outcome === "suspended") this.#next.resolve();
    else this.#next.reject(error);
    const failure = (await this.#untilReturned()) ?? this.#repetition;
    if (isSuccess) return failure;
    if (failure !== null && failure.thrown !== error) {
      const problem = `has failed after the outcome "${outcome}", which stands`;
      this.#warn(problem, `: ${reasonOf(failure.thrown)}`);
    }
    return outcome === "suspended" ? null : { thrown: error };
  }

  /** A hook that hangs before `next()` has already used the time of its attempt, and is not awaited. */
  async #untilReturned(): Promise<HookFailure | null> {
    if (this.#returned === null) return null;
    const late = Promise.withResolvers<HookFailure>();
    const timer = this.#clock.after(HOOK_END_MS, () => {
      const message = `the ${this.#kind} hook has not returned ${HOOK_END_MS} ms after next() settled: give its last calls a timeout`;
      late.resolve({ thrown: new QuorateError("TIMEOUT", GrpcStatus.deadlineExceeded, message) });
    });
    const failure = await Promise.race([this.#returned, late.promise]);
    timer.cancel();
    return failure;
  }

  /** An ordinary error, so that the attempt is retried, and a deploy can repair the hook. */
  #misuse(problem: string): Error {
    return new Error(`the ${this.#kind} hook ${problem}`);
  }

  #warn(problem: string, detail = ""): void {
    const { type: taskType, id: taskId } = this.#call;
    const subject = `task type ${JSON.stringify(taskType)}: the ${this.#kind} hook ${problem}`;
    logOf(this.#clock).warnOnce(subject + detail, "QUORATE_HOOK_FAILED", subject, { taskType, taskId });
  }
}
