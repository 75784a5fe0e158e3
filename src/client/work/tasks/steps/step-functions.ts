/** Runs the functions of a handler's steps, and encodes what they return. */
import { snoozeDelayOf } from "../../../context/snooze.ts";
import type { StepTracer } from "../../../telemetry/step-tracer.ts";
import { checkSize } from "../state/record.ts";
import { idempotencyKey, type Step } from "../state/step-format.ts";
import type { TaskCodec } from "../store/task-codec.ts";
import type { TaskStepContext } from "./context.ts";
import type { StepHost } from "./run-parts.ts";
import type { StepPromise } from "./step-promise.ts";
import { bytesOf, type Finish, type StepResults } from "./step-results.ts";
import { currentScope, runInScope, type StepScope } from "./step-scope.ts";

export class StepFunctions {
  readonly #codec: TaskCodec;
  readonly #host: StepHost;
  readonly #results: StepResults;
  readonly #owner = Symbol("run of a handler");
  /** The steps that have not finished, and the calls that have not submitted their child. */
  readonly #started = new Map<Promise<unknown>, StepPromise<unknown>>();
  #running = 0;

  constructor(codec: TaskCodec, host: StepHost, results: StepResults) {
    this.#codec = codec;
    this.#host = host;
    this.#results = results;
  }

  /** Set if the caller is the function of one of this handler's steps. */
  get scope(): StepScope | undefined {
    return currentScope(this.#owner);
  }

  get isAnyRunning(): boolean {
    return this.#running > 0;
  }

  /** Never rejects. */
  async run(
    step: Step,
    run: (step: TaskStepContext) => unknown,
    tracer: StepTracer | null,
  ): Promise<Finish | { readonly thrown: unknown }> {
    const host = this.#host;
    const scope: StepScope = { owner: this.#owner, name: step.name, effects: [] };
    const context = {
      key: idempotencyKey(step),
      get signal() {
        return host.signal;
      },
    };
    this.#running += 1;
    try {
      const result = await runInScope(scope, () => tracer?.run(step, () => run(context)) ?? run(context));
      if (snoozeDelayOf(result) !== undefined) throw result;
      const description = `the result of the step ${JSON.stringify(step.name)}`;
      const value = this.#codec.encodeStep(result, description);
      const effects = scope.effects.length === 0 ? undefined : scope.effects.slice();
      const bytes = bytesOf({ value, effects });
      checkSize(bytes, `${description}, with its effects,`);
      this.#results.reserve(step.name, bytes);
      return { fields: { state: "done", value, effects }, consumed: [] };
    } catch (thrown) {
      host.effectList.remove(scope.effects);
      return { thrown };
    } finally {
      this.#running -= 1;
    }
  }

  track({ kind }: Step, promise: StepPromise<unknown>, work: Promise<unknown>): void {
    if (kind !== "step" && kind !== "call") return;
    const onSettled = (): void => void this.#started.delete(work);
    this.#started.set(work, promise);
    work.then(onSettled, onSettled);
  }

  /**
   * Resolves when the started steps have finished, except the losers of races, which may never finish.
   * @param includesAwaited whether to wait for steps in async functions, which hide whether they have lost a race
   */
  async settled(includesAwaited: boolean): Promise<void> {
    const needed = [...this.#started].filter(([, each]) => !each.hasLost && (includesAwaited || !each.isJoined));
    await Promise.allSettled(needed.map(([work]) => work));
  }
}
