/**
 * One call of a step or a compensation, from which something always comes: what it returned, or why not.
 *
 *     called ──returns──▶ done
 *       ├──throws, its time is over──▶ failed: it may have been done all the same
 *       └──throws `refused`──────────▶ failed for good, with nothing done
 *
 * A function that was told to stop by its signal has a little time to do so: then it is waited for no longer, and what it
 * does later is kept apart by its key, its fence, and the service's barrier.
 */

import type { Clock } from "../../../environment.ts";
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { stringifyResult } from "../../../shared/arguments/result.ts";
import { messageOf } from "../../context/error-message.ts";
import { hasCode } from "../../context/operation-context.ts";
import type { CompensationContext, Step } from "./plan.ts";
import type { AttemptStart, SagaInput } from "./transitions.ts";

/** How long one that was told to stop is waited for. */
const GRACE_MS = 1_000;

/** What an attempt is told beside what its step is. */
export interface AttemptOptions {
  readonly clock: Clock;
  /** Names the saga type in warnings. */
  readonly sagaName: string;
  readonly input: unknown;
  readonly id: string;
  /** `order/42`: of all sagas of all types. */
  readonly path: string;
  readonly fence: bigint;
  readonly outputs: Readonly<Record<string, unknown>>;
  /** Of a compensation. */
  readonly output: unknown;
}

export class SagaAttempt {
  readonly begin: AttemptStart;
  readonly ended: Promise<SagaInput>;
  readonly #clock: Clock;
  readonly #controller = new AbortController();

  constructor(step: Step, begin: AttemptStart, options: AttemptOptions) {
    this.begin = begin;
    this.#clock = options.clock;
    this.ended = this.#run(step, options);
  }

  abort(reason: QuorateError): void {
    this.#controller.abort(reason);
  }

  async #run(step: Step, options: AttemptOptions): Promise<SagaInput> {
    const { name, timeoutMs } = step;
    const { kind, attempt } = this.begin;
    const { input, id, path, fence, outputs, output } = options;
    const branch = `${path}/${name}`;
    const { signal } = this.#controller;
    const timer = Number.isFinite(timeoutMs)
      ? this.#clock.after(timeoutMs, () => this.abort(timedOut(name, kind, timeoutMs)))
      : null;
    const context: CompensationContext<unknown, unknown> = {
      id,
      step: name,
      key: `${branch}/${kind}`,
      branch,
      attempt,
      fence,
      signal,
      outputs,
      output,
    };
    try {
      const call = async (): Promise<unknown> =>
        kind === "run" ? step.run(input, context) : step.compensate?.(input, context);
      const returned = await this.#awaitWithGracePeriod(call());
      const stored = kind === "run" ? storedOutput(returned, options.sagaName, name) : undefined;
      return { type: "done", step: name, kind, output: stored };
    } catch (error) {
      const final = hasCode(error, "STEP_REFUSED");
      // One that was told to stop says so in its own words.
      const reason = signal.aborted && !final ? signal.reason : error;
      return { type: "failed", step: name, kind, reason: messageOf(reason), final, clean: final };
    } finally {
      timer?.cancel();
    }
  }

  /** What comes of a call, unless it was told to stop and goes on for too long. */
  async #awaitWithGracePeriod(call: Promise<unknown>): Promise<unknown> {
    call.catch(() => undefined);
    const { promise: abandoned, reject } = Promise.withResolvers<never>();
    const { signal } = this.#controller;
    const startGracePeriod = (): void => {
      this.#clock.after(GRACE_MS, () => reject(signal.reason));
    };
    signal.addEventListener("abort", startGracePeriod, { once: true });
    try {
      return await Promise.race([call, abandoned]);
    } finally {
      signal.removeEventListener("abort", startGracePeriod);
    }
  }
}

/**
 * A step's output as a process that takes over will read it; undefined stays so.
 * @param saga names the saga type in a warning
 */
export function storedOutput(value: unknown, saga: string, step: string, maxBytes?: number): unknown {
  const text = stringifyResult(value, `${saga}: the output of step ${step}`, maxBytes);
  return text === undefined ? undefined : (JSON.parse(text) as unknown);
}

function timedOut(name: string, kind: string, ms: number): QuorateError {
  const description = kind === "run" ? `the step ${name}` : `the compensation of ${name}`;
  return new QuorateError("TIMEOUT", GrpcStatus.deadlineExceeded, `${description} timed out after ${ms} ms`);
}
