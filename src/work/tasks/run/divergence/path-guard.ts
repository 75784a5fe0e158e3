/**
 * Postpones a task whose replay leaves its stored history, before it does anything new. If the type's schema now makes
 * something else of the input, as after a deploy, the replay is first repeated with that (see `../parsed-input.ts`).
 *
 * A call of a step that is not stored does not prove a change, because a crash may have interrupted that step. So the
 * call is held until the handler has got all the stored results that it has asked for. If a stored step is still not
 * reached then, the path has changed.
 */

import { reasonOf } from "../../../../client/context/error-message.ts";
import { snoozeDelayOf } from "../../../../client/context/snooze.ts";
import { GrpcStatus, QuorateError } from "../../../../errors.ts";
import { changedPath } from "../../format/errors.ts";
import { PATHS, type Step, type StepIdentity } from "../../format/steps/step-format.ts";
import type { UnmarkedRun } from "../../legacy/unmarked-run.ts";
import type { Replay } from "../replay.ts";
import type { StepHost, StepRunnerParts } from "../run-parts.ts";
import { describeStep, warnWaitingForPath } from "../step-warnings.ts";
import type { LostReads } from "./lost-reads.ts";
import { PacedReplay } from "./paced-replay.ts";

/** How long a task with a changed path is postponed before a worker replays it again. */
export const PATH_RECHECK_MS = 15_000;
const GUARD_ADVICE =
  "guard an added step with task.patched(name) || task.hasStep(name), and a removed one with task.hasStep(name)";
const LIMITER_ADVICE =
  ". A limiter around a step loses its slot in a backoff: acquire it inside the step's function, and restart the process";

export interface PathGuardParts {
  readonly parts: StepRunnerParts;
  readonly host: Pick<StepHost, "timeoutMs" | "parsedInput" | "postpone">;
  readonly replay: Pick<Replay, "missing">;
  readonly unmarked: Pick<UnmarkedRun, "missing"> | null;
  readonly lostReads: Pick<LostReads, "missing" | "exitAt" | "cause"> | null;
  /** See `PacedReplay`. */
  readonly blockWaits: (until: Promise<void>) => void;
}

export class PathGuard {
  readonly paced: PacedReplay;
  readonly #parts: StepRunnerParts;
  readonly #host: PathGuardParts["host"];
  readonly #replay: PathGuardParts["replay"];
  readonly #unmarked: PathGuardParts["unmarked"];
  readonly #lostReads: PathGuardParts["lostReads"];
  readonly #held: { readonly step: Step | undefined; readonly release: () => void }[] = [];
  #isOff: boolean;

  constructor({ parts, host, replay, unmarked, lostReads, blockWaits }: PathGuardParts) {
    this.paced = new PacedReplay(parts, host.timeoutMs, blockWaits);
    this.#parts = parts;
    this.#host = host;
    this.#replay = replay;
    this.#unmarked = unmarked;
    this.#lostReads = lostReads;
    // A dry run starts nothing, and reports all differences.
    this.#isOff = parts.dryRun !== undefined;
  }

  /** Whether the run must not yet start a new step, or store a marker such as that of `patched()`. */
  get isHolding(): boolean {
    return this.#held.length > 0 || this.#missing !== undefined;
  }

  /** Calls `release` once the replay has reached its whole history, or the run has ended. */
  hold(release: () => void, step?: Step): void {
    this.#held.push({ step, release });
  }

  onCall(identity: StepIdentity, found: Step | undefined): void {
    if (found !== undefined) this.paced.endGrace();
    const exit = this.#isOff ? undefined : this.#lostReads?.exitAt(identity, found);
    if (exit !== undefined) this.#stop(exit);
  }

  /** Called when no result is waiting to be delivered. Ends the run if the handler is about to take another path. */
  onDrained(hasLiveWaits: () => boolean): void {
    const missing = this.#missing;
    if (missing === undefined) return this.#release();
    const step = this.#held.find((each) => each.step !== undefined)?.step;
    if (step === undefined && !hasLiveWaits()) return;
    const action = step === undefined ? "began to wait" : `called the ${describeStep(step)}`;
    this.paced.expect(missing, () => this.#leave(action, missing));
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
    else if (missing !== undefined) {
      this.paced.onMissed(missing);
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
   * `../parsed-input.ts`). Returns false if there is no such candidate.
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
    if (this.#isOff) return undefined;
    // Only the whole history tells which output of the schema the task began with.
    const isStrict = this.#unmarked === null || this.#host.parsedInput?.otherMarkerOf !== undefined;
    return (isStrict ? this.#replay.missing : undefined) ?? this.#lostReads?.missing ?? this.#unmarked?.missing;
  }

  #release(): void {
    this.paced.endGrace();
    for (const { release } of this.#held.splice(0)) release();
  }

  #leave(action: string, missing: Step): void {
    this.paced.onMissed(missing);
    if (!this.tryOtherInput()) this.#stop(describeExit(action, missing));
  }

  #stop(exit: string): void {
    const { typeContext, delivery } = this.#parts;
    const problem = `${exit}. ${this.advice}`;
    warnWaitingForPath(typeContext, delivery.value.id, problem);
    this.#host.postpone(changedPath(problem), PATH_RECHECK_MS);
  }

  /** What to do about a replay that has left its history. */
  get advice(): string {
    const cause = this.#lostReads?.cause;
    if (cause !== undefined) return `${cause}. If a deploy has changed the steps, ${GUARD_ADVICE}`;
    const { retryLimits, log } = this.#parts;
    const mayLackSlot =
      retryLimits !== undefined &&
      log.loaded.some(({ failures = 0, kind, dueAt }) => failures > 0 || (kind === "step" && dueAt !== undefined));
    return (
      `Deploy the handler that it ran with, or ${GUARD_ADVICE}. ` +
      "Keep the time, random numbers and asynchronous work in steps" +
      (mayLackSlot ? LIMITER_ADVICE : "")
    );
  }
}

function describeExit(action: string, missing: Step): string {
  return `its replay ${action} without reaching the stored ${describeStep(missing)}`;
}
