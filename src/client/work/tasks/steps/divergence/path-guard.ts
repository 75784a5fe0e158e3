/**
 * Keeps a replay that leaves its stored history from doing anything new. It applies with `onChangedPath: "wait"` or
 * `"hold"`. It also applies if the handler may decide differently than in its first run, for one of two reasons:
 *
 * - It has read a "lost part": a property or class that a step's original error had, and that its stored copy lacks.
 * - The type's schema now makes something else of the input, as after a deploy (see `parsed-input.ts`).
 *
 * A call of a step that is not stored does not prove a change, because a crash may have interrupted that step. So the
 * call is held until the handler has got all the stored results that it has asked for. If a stored step is still not
 * reached then, the path has changed.
 */
import type { Scheduled } from "../../../../../environment.ts";
import { GrpcStatus, QuorateError } from "../../../../../errors.ts";
import { invalidArgument } from "../../../../../shared/arguments/check.ts";
import { reasonOf } from "../../../../context/error-message.ts";
import { snoozeDelayOf } from "../../../../context/snooze.ts";
import { changedPath } from "../../state/errors.ts";
import { PATHS, type PlainStep, type Step, type StepIdentity } from "../../state/step-format.ts";
import type { LostPart } from "../error-reviver.ts";
import { PacedReplay } from "../paced-replay.ts";
import type { Replay } from "../replay.ts";
import type { StepHost, StepRunnerParts } from "../run-parts.ts";
import type { Scheduler } from "../scheduler.ts";
import { describeStep, warnLostErrorData, warnWaitingForPath } from "../step-warnings.ts";
import { Pacing } from "./pacing.ts";

/** How long a task with a changed path is postponed before a worker replays it again. */
export const PATH_RECHECK_MS = 15_000;
/** How long new steps are held while the handler may be awaiting a timer or limiter before its next stored step. */
const MAX_PACE_MS = 30_000;
const LIMITER_ADVICE =
  ". A limiter around a step loses its slot in a backoff: acquire it inside the step's function, and restart the process";

interface Run {
  readonly parts: StepRunnerParts;
  readonly host: StepHost;
  readonly replay: Replay;
  readonly scheduler: Scheduler;
  mark(path: string, value: string): void;
}

export class PathGuard {
  /** Whether a changed path postpones the task. */
  readonly isStrict: boolean;
  readonly paced: PacedReplay | null;
  readonly #parts: StepRunnerParts;
  readonly #host: StepHost;
  readonly #replay: Replay;
  readonly #mark: (path: string) => void;
  readonly #marked = new Set<string>();
  readonly #held: { readonly step: Step | undefined; readonly release: () => void }[] = [];
  #lostRead: { readonly failed: PlainStep; readonly part: LostPart } | null = null;
  /** For each read of a lost part, the position in the history of the last result that the handler had got. */
  readonly #lostAt = new Set<number>();
  readonly #pacing: Pacing | null;
  #paceTimer: Scheduled | null = null;
  #isOff = false;

  constructor(run: Run) {
    const { parts, host, replay } = run;
    const blockWaits = (until: Promise<void>): void => run.scheduler.whileOpening(until);
    this.paced = parts.onChangedPath === "hold" ? new PacedReplay(parts, host.timeoutMs, blockWaits) : null;
    this.isStrict = this.paced !== null || parts.onChangedPath === "wait";
    this.#mark = (path) => run.mark(path, "");
    this.#parts = parts;
    this.#host = host;
    this.#replay = replay;
    this.#pacing = Pacing.of(parts.log);
  }

  /** Whether the run must not yet start a new step, or store a marker such as that of `patched()`. */
  get isHolding(): boolean {
    return this.#held.length > 0 || this.#missing !== undefined;
  }

  /** Calls `release` once the replay has reached its whole history, or the run has ended. */
  hold(release: () => void, step?: Step): void {
    this.#held.push({ step, release });
  }

  /** Called just before the handler gets a result. */
  onResult(): void {
    this.#pacing?.onResult();
  }

  onCall(found: Step | undefined): void {
    this.#pacing?.onCall(found, this.#replay.lastResult);
    if (found === undefined) return;
    this.#cancelPaceTimer();
    this.#checkBranch(found);
  }

  onLostRead(failed: PlainStep, part: LostPart): void {
    this.#lostAt.add(this.#replay.lastResult);
    if (part.isCertain && !this.#isOff) warnLostErrorData(this.#parts.typeContext, failed, part.path);
    // If the path changes, the error message names the latest read, which is the most likely cause.
    this.#lostRead = { failed, part };
    const path = PATHS.lostClass(failed.finished ?? 0);
    if (part.className === undefined || part.path !== "error" || this.#isOff) return;
    if (!this.#marked.has(path) && !this.#parts.log.data.has(path)) this.#mark(path);
    this.#marked.add(path);
  }

  /**
   * Ends the run if the handler, after reading a lost part, calls a step that is not stored, although an earlier run
   * got past this point and was suspended without calling it.
   */
  onUnknownCall(identity: StepIdentity): void {
    if (this.#lostRead === null || this.#isOff || this.#pacing?.isLateCall === true) return;
    if (this.#replay.lastResult > Number(this.#parts.log.data.get(PATHS.suspendedAt) ?? 0)) return;
    this.#stop(`its replay called the ${describeStep(identity)}, which an earlier run did not`);
  }

  /**
   * Ends the run if the handler, after reading a lost part, calls a stored step in reaction to another result than it
   * first did. The step counts as reached, so the check for missing steps would not notice this change.
   */
  #checkBranch(found: Step): void {
    if (this.#lostRead === null || this.#isOff || this.#pacing?.hasChangedOrder === true) return;
    const { lastResult } = this.#replay;
    const { after = lastResult, isDetached, checksum } = found;
    if (after === lastResult || isDetached === true || checksum !== undefined) return;
    if (this.#lostAt.has(after) || this.#lostAt.has(lastResult)) {
      this.#stop(`its replay called the ${describeStep(found)} from another branch than an earlier run did`);
    }
  }

  /** Whether an error that the handler throws before the end of the history may come from a changed path. */
  get distrustsErrors(): boolean {
    return this.#lostRead !== null || this.isStrict;
  }

  /** Called when no result is waiting to be delivered. Ends the run if the handler is about to take another path. */
  onDrained(hasLiveWaits: () => boolean): void {
    const missing = this.#missing;
    if (missing === undefined) return this.#release();
    const step = this.#held.find((each) => each.step !== undefined)?.step;
    if (step !== undefined) {
      const leave = (): void => this.#leave(`called the ${describeStep(step)}`, missing);
      if (this.paced !== null) return this.paced.expect(missing, leave);
      if (!this.#mayStillReach(missing)) return leave();
      const delayMs = Math.min(MAX_PACE_MS, this.#host.timeoutMs / 2);
      this.#paceTimer ??= this.#parts.typeContext.store.clock.after(delayMs, leave);
      return;
    }
    // By default, the task may wait although a step is missing, because that step's branch may only be slow.
    const isStrict = this.isStrict || this.#host.parsedInput?.otherMarkerOf !== undefined;
    if (!isStrict || !hasLiveWaits()) return;
    if (this.paced === null) this.#leave("began to wait", missing);
    else this.paced.expect(missing, () => this.#leave("began to wait", missing));
  }

  /** Called when the handler has finished. Ends the run if it has not reached all its stored steps. */
  onEnd(action: string): void {
    const missing = this.#missing;
    if (missing !== undefined) this.#leave(action, missing);
    this.turnOff();
  }

  onThrow(thrown: unknown): void {
    // A snooze commits nothing, so it need not reach the stored steps. If the handler throws an error before it does,
    // and this run is already testing an earlier output of the schema, the next candidate is tested. An error in a
    // normal run starts no such tests, because it may be transient and unrelated to the schema.
    const missing = snoozeDelayOf(thrown) === undefined ? this.#missing : undefined;
    if (missing !== undefined && this.#host.parsedInput?.isTrial === true) this.tryOtherInput();
    else if (missing !== undefined && this.isStrict) {
      this.paced?.onMissed(missing);
      this.#stop(describeExit(`threw ${JSON.stringify(reasonOf(thrown))}`, missing));
    }
    this.turnOff();
  }

  turnOff(): void {
    this.#isOff = true;
    this.#release();
  }

  /**
   * Ends the run, so that the task is replayed at once with the next candidate for the schema's output (see
   * `parsed-input.ts`). Returns false if there is no such candidate.
   */
  tryOtherInput(): boolean {
    const marker = this.#host.parsedInput?.otherMarkerOf?.();
    if (marker === undefined) return false;
    // Closing the run waits for this write. If it fails, the next run gets here again.
    this.#parts.log.put(new Map([[PATHS.input, marker]])).catch(() => undefined);
    const message = "its replay is repeated with another output of the schema";
    this.#host.postpone(new QuorateError("ABORTED", GrpcStatus.cancelled, message), 0);
    return true;
  }

  get #missing(): Step | undefined {
    const hasDoubt = this.#lostRead !== null || this.#host.parsedInput?.otherMarkerOf !== undefined;
    if (this.#isOff || (!hasDoubt && !this.isStrict)) return undefined;
    return this.#replay.missing ?? (this.#lostRead === null ? undefined : this.#replay.followerOf(this.#lostAt));
  }

  /**
   * Whether the handler may be late for the missing step because it awaits a timer or limiter, and not because it has
   * read a lost part.
   */
  #mayStillReach({ after = 0 }: Step): boolean {
    const { log, onChangedPath } = this.#parts;
    if (this.#lostRead === null || onChangedPath === "wait") return false;
    const wasLateBeforeRead = [...this.#lostAt].every((position) => after < position);
    const holdsNewStep = this.#held.some(({ step }) => step !== undefined && !log.data.has(PATHS.step(step)));
    return this.#pacing?.hasPacedCall === true || wasLateBeforeRead || !holdsNewStep;
  }

  #cancelPaceTimer(): void {
    this.paced?.endGrace();
    this.#paceTimer?.cancel();
    this.#paceTimer = null;
  }

  #release(): void {
    this.#cancelPaceTimer();
    for (const { release } of this.#held.splice(0)) release();
  }

  #leave(action: string, missing: Step): void {
    this.paced?.onMissed(missing);
    if (!this.tryOtherInput()) this.#stop(describeExit(action, missing));
  }

  #stop(exit: string): void {
    const { typeContext, delivery } = this.#parts;
    const problem = `${exit}. ${this.#advice}`;
    if (this.isStrict) {
      warnWaitingForPath(typeContext, delivery.value.id, problem);
      this.#host.postpone(changedPath(problem), PATH_RECHECK_MS);
    } else if (this.#lostRead === null) this.turnOff();
    else this.#host.abort(invalidArgument(`a second branch cannot start: ${problem}. Then retry() the task`));
  }

  get #advice(): string {
    if (this.#lostRead === null) {
      const { retryLimits, log } = this.#parts;
      const mayLackSlot =
        retryLimits !== undefined &&
        log.loaded.some(({ failures = 0, kind, dueAt }) => failures > 0 || (kind === "step" && dueAt !== undefined));
      return (
        "Deploy the handler that it ran with, or guard the change with task.patched(); " +
        "keep the time, random numbers and asynchronous work in steps" +
        (mayLackSlot ? LIMITER_ADVICE : "")
      );
    }
    const { failed, part } = this.#lostRead;
    const loss =
      part.className === undefined
        ? `which lacks ${part.path}; decide by the error's name, code or status`
        : `for which ${part.path} instanceof ${part.className} is false; ` +
          "add that class to the task type's option errors";
    return (
      `The handler got a copy of the error of ${JSON.stringify(failed.name)}, ${loss}. ` +
      "If a deploy has changed the steps, guard that with task.patched()"
    );
  }
}

function describeExit(action: string, missing: Step): string {
  return `its replay ${action} without reaching the stored ${describeStep(missing)}`;
}
