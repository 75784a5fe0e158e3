/**
 * Reads the history of an unmarked task (`replay-options.ts`). Its earlier runs differ from others in three ways:
 *
 * - They continued without reaching a stored step. A replay may therefore pass over steps too, but not over the latest.
 * - They got the original error of a step. A replay that tests a part which the copy lacks may take another branch,
 *   which `../run/divergence/lost-reads.ts` detects.
 * - They guessed whether a `task.effect` beside running steps was the handler's, and stored it with one of those steps.
 *
 * `../run/steps/output-calls.ts` passes over the `publish` and `append` calls that were guessed in the same way.
 */

import { logOf } from "../../../shared/arguments/warning.ts";
import { textOf } from "../../../shared/wire/byte-string.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import { PATHS, type Step, type StepData } from "../format/steps/step-format.ts";
import type { Effect, Effects } from "../format/task/effects.ts";
import type { TaskTypeContext } from "../store/type-context.ts";

/** What it needs of the run, which is a later layer. */
interface RunParts {
  readonly typeContext: TaskTypeContext;
  readonly delivery: { readonly attempt: number; readonly value: { readonly id: string } };
  readonly log: { readonly loaded: readonly Step[]; readonly data: StepData };
}

/** See `../run/replay.ts`. */
interface Replay {
  readonly point: string;
  expects(step: Step): boolean;
}

export class UnmarkedRun {
  readonly #parts: RunParts;
  readonly #replay: Replay;
  readonly #effects: Effects;
  readonly #latest: Step | undefined;
  /** The stored effects that had the handler's async context, by key, until the handler adds them again. */
  readonly #unrepeated = new Map<ByteString, { readonly effect: Effect; readonly call: string }>();
  #lastCall = { point: "", number: 0 };

  constructor(parts: RunParts, replay: Replay, effects: Effects) {
    this.#parts = parts;
    this.#replay = replay;
    this.#effects = effects;
    this.#latest = parts.log.loaded.findLast((step) => replay.expects(step) && step.checksum === undefined);
  }

  /** Like `Replay.missing`. */
  get missing(): Step | undefined {
    return this.#latest !== undefined && this.#replay.expects(this.#latest) ? this.#latest : undefined;
  }

  /** Adds the guessed effects of a stored step. The replay skips its function, and so shows which are the handler's. */
  restoreEffects({ sharedEffects = [], handlerCalls, attempt, finished = 0 }: Step): void {
    const { delivery, log } = this.#parts;
    // After a failure or a snooze, a handler may choose other effects, so a missing call proves nothing.
    const isSameAttempt = attempt === delivery.attempt && finished > Number(log.data.get(PATHS.thrownAt) ?? 0);
    for (const [at, effect] of sharedEffects.entries()) {
      const call = handlerCalls?.[at] ?? null;
      if (call !== null) this.#unrepeated.set(effect[0], { effect, call });
      if (call === null || isSameAttempt) this.#effects.restore([effect]);
    }
  }

  /** Called when the handler has added an effect. A stored one with the same number was its own, even with another key. */
  onHandlerEffect([key]: Effect): void {
    const { point } = this.#replay;
    this.#lastCall = { point, number: this.#lastCall.point === point ? this.#lastCall.number + 1 : 1 };
    this.#unrepeated.delete(key);
    for (const [other, { effect, call }] of this.#unrepeated) {
      if (call !== `${point}.${this.#lastCall.number}`) continue;
      this.#effects.remove([effect]);
      this.#unrepeated.delete(other);
    }
  }

  /** Whether a later run must know that this one has thrown. */
  get dependsOnRun(): boolean {
    return this.#parts.log.loaded.some(({ handlerCalls }) => handlerCalls !== undefined);
  }

  /** Reports the guessed effects that do not commit, because a step may have added them after all. */
  onCommit(): void {
    for (const key of this.#unrepeated.keys()) {
      if (this.#effects.all.some(([other]) => other === key)) continue;
      warnDiscardedEffect(this.#parts.typeContext, this.#parts.delivery.value.id, textOf(key));
    }
  }
}

/** Appears for each task, because an operator must check whether the effect is missing. */
function warnDiscardedEffect({ type, store }: TaskTypeContext, id: string, key: string): void {
  const problem =
    `the task ${id} commits no effect on ${JSON.stringify(key)}, because an earlier attempt added it with task.effect() ` +
    "beside a running step, and its handler has not added it again. If that step added it, write the key yourself";
  logOf(store.clock).warnOnce(
    `task ${JSON.stringify(type)}: ${problem}`,
    "QUORATE_EFFECT_DROPPED",
    `${problem} in task ${type}`,
    { taskType: type },
  );
}
