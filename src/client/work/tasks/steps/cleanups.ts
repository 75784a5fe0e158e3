/**
 * The steps that run when a task is cancelled. Their functions exist only in a running handler, so a worker replays it,
 * without starting a step or ending a wait, until it has registered them again.
 */
import { reasonOf } from "../../../context/error-message.ts";
import { decodeCleanups, encodeCleanups } from "../state/cleanup-marker.ts";
import { PATHS } from "../state/step-format.ts";
import type { StepFunction } from "./step-functions.ts";
import { DEFAULT_STEP_ATTEMPTS, runAttempts } from "./step-retries.ts";
import type { StepRunner } from "./step-runner.ts";
import { warnCleanupFailed } from "./step-warnings.ts";
import type { TaskStepOptions } from "./workflow-context.ts";

type Cleanup = StepFunction & TaskStepOptions & { readonly name: string };

export class Cleanups {
  readonly #runner: StepRunner;
  readonly #registered: Cleanup[] = [];
  readonly #storedCount: number;

  constructor(runner: StepRunner) {
    this.#runner = runner;
    this.#storedCount = decodeCleanups(runner.parts.log.data.get(PATHS.cleanups)).count;
  }

  register(cleanup: Cleanup): void {
    const count = this.#registered.push({
      ...cleanup,
      attempts: cleanup.attempts ?? DEFAULT_STEP_ATTEMPTS,
      isCleanup: true,
    });
    if (count > this.#storedCount) this.#runner.mark(PATHS.cleanups, encodeCleanups({ count }));
    this.#runner.scheduler.wake();
  }

  /**
   * @param onReplayed aborts the handler's signal, and returns the reason
   * @throws what the handler throws before it has registered all cleanup steps
   */
  async run(handler: () => unknown, onReplayed: () => Error): Promise<void> {
    const runner = this.#runner;
    const { log, typeContext, delivery } = runner.parts;
    const warn = (reason: string): void => warnCleanupFailed(typeContext, delivery.value.id, reason);
    const { count, startedAfter = log.loaded.at(-1)?.started ?? 0 } = decodeCleanups(log.data.get(PATHS.cleanups));
    await log.put(new Map([[PATHS.cleanups, encodeCleanups({ count, startedAfter })]]));
    runner.replay.ignore(({ started }) => started > startedAfter);
    const isComplete = (): boolean => this.#registered.length >= Math.max(1, count);
    const replayed = runner.replayOnly(isComplete);
    const ended = new Promise((resolve) => resolve(handler())).catch((error: unknown) => {
      if (!isComplete()) throw error;
    });
    await Promise.race([replayed, ended]);
    const cleanups = this.#registered.toReversed();
    if (cleanups.length < count)
      warn(`its handler has registered only ${cleanups.length} of ${count} cleanup steps again`);
    runner.endReplay(onReplayed());
    for (const cleanup of cleanups) {
      try {
        await runner.callCleanup(cleanup.name, {
          check: () => undefined,
          start: (step, call) => runAttempts(runner, step, call, cleanup),
        });
      } catch (error) {
        if (runner.isClosed) throw error;
        warn(`the step ${JSON.stringify(cleanup.name)} has failed: ${reasonOf(error)}`);
      }
    }
  }
}
