/**
 * Runs one attempt at a step or compensation. It always produces a result: the return value or the reason for the
 * failure.
 *
 *     called ──returns──▶ done
 *       ├──throws or times out──▶ failed, but may have taken effect
 *       └──throws `refused`─────▶ failed permanently, with no effect
 *
 * After its signal is aborted, the function has a short grace period to stop, and is then abandoned. The idempotency
 * key, the fencing token and the service's barrier protect against anything that it does later.
 */

import { storedResult } from "../../client/codec/partial-result.ts";
import { messageOf } from "../../client/context/error-message.ts";
import { inHandlerTime } from "../../client/context/handler-time.ts";
import { hasCode } from "../../client/context/operation-context.ts";
import type { Clock } from "../../environment.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import type { ClassRegistry } from "../../shared/arguments/classes.ts";
import { asContext } from "../../shared/arguments/context.ts";
import { causesOf } from "../branch-errors.ts";
import { storedOutput, withOutputOf } from "./outputs.ts";
import type { Step } from "./plan.ts";
import type { AttemptStart, SagaInput } from "./transitions.ts";

/** How long to wait for a function after its signal is aborted. */
const GRACE_MS = 1_000;

/** The inputs of an attempt, other than the step definition. */
export interface AttemptOptions {
  readonly clock: Clock;
  readonly classes: ClassRegistry;
  /** Names the saga type in warnings. */
  readonly sagaName: string;
  readonly input: unknown;
  readonly id: string;
  /** Identifies the saga across all types, such as `saga/order/42`. */
  readonly path: string;
  readonly fence: bigint;
  readonly outputs: Readonly<Record<string, unknown>>;
}

export class SagaAttempt {
  readonly begin: AttemptStart;
  readonly ended: Promise<SagaInput>;
  readonly #clock: Clock;
  readonly #controller = new AbortController();
  readonly #abandoned = Promise.withResolvers<never>();

  constructor(step: Step, begin: AttemptStart, options: AttemptOptions) {
    this.begin = begin;
    this.#clock = options.clock;
    this.ended = this.#run(step, options);
  }

  abort(reason: QuorateError): void {
    this.#controller.abort(reason);
  }

  /** Aborts the attempt and fails it at once, so that a function that returns early does not count as done. */
  interrupt(reason: QuorateError): void {
    this.#abandoned.reject(reason);
    this.abort(reason);
  }

  async #run(step: Step, options: AttemptOptions): Promise<SagaInput> {
    const { name, timeoutMs } = step;
    const { kind, attempt } = this.begin;
    const { input, id, path, fence, outputs, classes } = options;
    const branch = `${path}/${name}`;
    const { signal } = this.#controller;
    const timer = Number.isFinite(timeoutMs)
      ? this.#clock.after(timeoutMs, () => this.abort(timedOut(name, kind, timeoutMs)))
      : null;
    const key = `${branch}/${kind}`;
    const context = withOutputOf(asContext({ id, step: name, key, branch, attempt, fence, signal, outputs }), name);
    try {
      const call = async (): Promise<unknown> =>
        kind === "run" ? step.run(input, context) : step.compensate?.(input, context);
      const returned = await this.#awaitWithGracePeriod(inHandlerTime(this.#clock, call));
      const stored =
        kind === "run" ? storedOutput(storedResult(returned, outputName(options.sagaName, name), { classes })) : {};
      return { type: "done", step: name, kind, ...stored };
    } catch (error) {
      // A transaction that has lost a branch has committed the others, so another attempt would repeat those.
      const loss = causesOf(error).find((cause) => hasCode(cause, "BRANCH_LOST"));
      if (loss !== undefined)
        return { type: "failed", step: name, kind, reason: messageOf(loss), final: true, clean: false, partial: true };
      const final = hasCode(error, "STEP_REFUSED");
      // After an abort, report the signal's reason instead of the error that the function threw in response.
      const reason = signal.aborted && !final ? signal.reason : error;
      return { type: "failed", step: name, kind, reason: messageOf(reason), final, clean: final };
    } finally {
      timer?.cancel();
    }
  }

  /** Waits for the call. Rejects with the abort reason if the call is still running `GRACE_MS` after the abort. */
  async #awaitWithGracePeriod(call: Promise<unknown>): Promise<unknown> {
    call.catch(() => undefined);
    const { promise: abandoned, reject } = this.#abandoned;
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

/** Names a step's output in warnings. */
export function outputName(saga: string, step: string): string {
  return `${saga}: the output of step ${step}`;
}

function timedOut(name: string, kind: string, ms: number): QuorateError {
  const description = kind === "run" ? `the step ${name}` : `the compensation of ${name}`;
  return new QuorateError("TIMEOUT", GrpcStatus.deadlineExceeded, `${description} timed out after ${ms} ms`);
}
