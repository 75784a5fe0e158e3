/**
 * Checks a replay whose handler has read a part of a stored error that an earlier run had, and that its copy lacks: a
 * class that the type's `errors` does not list, or in an unmarked task any part of the original.
 *
 * The read proves nothing, because the copy cannot tell a test for `Error` from one for `Declined`. Only a call that
 * differs from the history does.
 */

import { PATHS, type Step, type StepIdentity } from "../../format/steps/step-format.ts";
import { isUnmarked } from "../../legacy/replay-options.ts";
import type { LostPart } from "../errors/error-reviver.ts";
import { afterReactions } from "../guesses/race-inference.ts";
import type { StepLog } from "../log/step-log.ts";
import type { Replay } from "../replay.ts";
import { describeStep } from "../step-warnings.ts";

export class LostReads {
  readonly #log: StepLog;
  readonly #replay: Replay;
  readonly #hadOriginals: boolean;
  /** The positions of the stored errors of which the handler has read a lost part, and of its last result at each read. */
  readonly #lostAt = new Set<number>();
  #lastRead: { readonly failed: StepIdentity; readonly part: LostPart } | null = null;
  /**
   * A handler that awaits a timer or a limiter makes calls that are no reaction to a result. A replay gets its results at
   * once, so those calls follow other results than they first did, although the path is the same.
   */
  #isReacting = true;
  #hasChangedOrder = false;
  /** Whether an earlier run was suspended while it still worked toward a call. See `../steps/late-work.ts`. */
  #wasSuspendedEarly = false;
  #calls = 0;

  /** Returns null if the history has no error. */
  static of(log: StepLog, replay: Replay): LostReads | null {
    return log.loaded.some(({ state }) => state === "failed") ? new LostReads(log, replay) : null;
  }

  private constructor(log: StepLog, replay: Replay) {
    this.#log = log;
    this.#replay = replay;
    this.#hadOriginals = isUnmarked(log.data);
  }

  /** A stored step that has followed such a read, and that the handler has not called. */
  get missing(): Step | undefined {
    for (const position of this.#lostAt) {
      const skipped = this.#replay.skippedAfter(position) ?? this.#replay.discardedAfter(position);
      if (skipped !== undefined) return skipped;
    }
    return undefined;
  }

  onRead(failed: Step, part: LostPart): void {
    if (part.className === undefined && !this.#hadOriginals) return;
    // Every run has got the same copy of an error that is new, or that says which classes it lacked.
    if (failed.unlistedClasses !== undefined || !this.#log.loaded.includes(failed)) return;
    this.#lostAt.add(failed.finished ?? 0).add(this.#replay.lastResult);
    this.#lastRead = { failed, part };
  }

  /** Called just before the handler gets a result. */
  onResult(): void {
    this.#isReacting = true;
    void afterReactions().then(() => (this.#isReacting = false));
  }

  /** Says how a call that follows the read of a lost part differs from the history, if it does. No step need be missing. */
  exitAt(identity: StepIdentity, found: Step | undefined): string | undefined {
    const { lastResult } = this.#replay;
    const log = this.#log;
    this.#wasSuspendedEarly ||= log.data.has(PATHS.delay(log.run, this.#calls++));
    this.#hasChangedOrder ||= !this.#isReacting && (found?.after ?? lastResult) !== lastResult;
    if (this.#lastRead === null) return undefined;
    const call = `its replay called the ${describeStep(identity)}`;
    if (found === undefined) {
      if (this.#wasSuspendedEarly && !this.#isReacting) return undefined;
      const wasPassed = lastResult <= Number(log.data.get(PATHS.suspendedAt) ?? 0);
      return wasPassed ? `${call}, which an earlier run did not` : undefined;
    }
    const { after = lastResult, isDetached, checksum } = found;
    const hasMoved = after !== lastResult && isDetached !== true && checksum === undefined;
    const followsRead = this.#lostAt.has(after) || this.#lostAt.has(lastResult);
    return hasMoved && followsRead && !this.#hasChangedOrder
      ? `${call} from another branch than an earlier run did`
      : undefined;
  }

  /** Names the latest read of a lost part, which is the most likely cause of a changed path. */
  get cause(): string | undefined {
    if (this.#lastRead === null) return undefined;
    const { failed, part } = this.#lastRead;
    const loss =
      part.className === undefined
        ? `which lacks ${part.path}; decide by the error's name, code or status`
        : `for which ${part.path} instanceof ${part.className} is false; add that class to the task type's option errors`;
    return `The handler got a copy of the error of ${JSON.stringify(failed.name)}, ${loss}`;
  }
}
