/**
 * The plan of a saga: a sequence of stages, each with one step or several concurrent steps.
 *
 *     stage 0 ──▶ stage 1: [a, b] ──▶ pivot ──▶ stage 2 ──▶ done
 *        ◀── compensated in reverse ─────┘         │
 *                                                  └─ steps after the pivot are retried, never compensated
 *
 * Sources: Garcia-Molina and Salem 1987, Sagas. The pivot and the retriable steps after it follow Richardson 2018.
 */

import type { Stored } from "../../client/codec/stored.ts";
import { RETRY, type RetryOptions } from "../../client/connection/retry-policy.ts";
import {
  checkOptions,
  invalidArgument,
  MISPLACED,
  nested,
  type Rule,
  required,
  type Spec,
} from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";

/** The context passed to saga steps and compensations. */
export interface StepContext<Outputs> {
  /** The saga ID. */
  readonly id: string;
  readonly step: string;
  /**
   * Idempotency key, such as `saga/order/42/pay/run`. It is the same for every attempt in any process, so a service can
   * use it to apply the step only once. A later saga with the same ID has other keys, unless `uniqueKeys` is false.
   */
  readonly key: string;
  /** A readable identifier shared by the step and its compensation, such as `saga/order/42/pay`. */
  readonly branch: string;
  /** Attempt number, starting at 1 and counted across all processes. */
  readonly attempt: number;
  /** Fencing token, greater than that of every previous owner of the saga. */
  readonly fence: bigint;
  /** Aborted on timeout, when the saga must be compensated, or when ownership is lost. Pass it to your calls. */
  readonly signal: AbortSignal;
  /** Outputs of the earlier steps. */
  readonly outputs: Outputs;
}

/** The context passed to a compensation. */
export interface CompensationContext<Outputs, Out> extends StepContext<Outputs> {
  /** The step's output. Null if it returned nothing, or if it is unknown whether it took effect. */
  readonly output: Stored<Out> | null;
}

/** The retry limit and backoff of a step. */
export interface StepRetryOptions extends RetryOptions {
  /**
   * The maximum number of attempts, which may be `Infinity`. The default is 5, or 30 for compensations and for steps
   * after the pivot.
   */
  readonly attempts?: number;
}

const STEP_RETRY = nested<StepRetryOptions>({ ...RETRY, attempts: is.countLimit });

/**
 * Validates a step's retry policy. Rejects `retry: false` and `retry: 0`, because a caller could expect them to turn
 * retries off, but they would not.
 */
export const stepRetry: Rule = (value, call, name) => STEP_RETRY(value, call, name);

export const stepName: Rule = is.matching(/^[\w.-]{1,60}$/, '1 to 60 letters, digits, "-", "_" or "."');

/**
 * The definition of a saga step.
 *
 * @typeParam Input the saga's input.
 * @typeParam Outputs the outputs of earlier steps.
 * @typeParam Out this step's output, which is stored with its types.
 */
export interface StepOptions<Input, Outputs, Out> {
  /** Performs the step. Must be idempotent: it may be called more than once, with the same `context.key`. */
  readonly run: (input: Input, context: StepContext<Outputs>) => Out | Promise<Out>;
  /**
   * Undoes the step. It is also called when the outcome of `run` is unknown, and may be called more than once. Omit it
   * if there is nothing to undo.
   */
  readonly compensate?: (input: Input, context: CompensationContext<Outputs, Out>) => unknown;
  readonly retry?: StepRetryOptions;
  /** Retry policy of `compensate`. */
  readonly compensateRetry?: StepRetryOptions;
  /** Timeout of each attempt, in ms; default 30 s. On timeout, the signal is aborted and the attempt fails. */
  readonly timeoutMs?: number;
}

const STEP: Spec<StepOptions<unknown, unknown, unknown>> = {
  run: required(is.callback),
  compensate: is.callback,
  retry: stepRetry,
  compensateRetry: stepRetry,
  timeoutMs: is.positiveLimit,
  [MISPLACED]: { attempts: "use retry.attempts", retries: "use retry.attempts" },
};

/** A step of a plan, in the form in which it is executed. */
export interface Step {
  readonly name: string;
  readonly run: (input: unknown, context: StepContext<unknown>) => unknown;
  readonly compensate: ((input: unknown, context: CompensationContext<unknown, unknown>) => unknown) | null;
  readonly attempts: number;
  readonly compensateAttempts: number;
  readonly retry: RetryOptions;
  readonly compensateRetry: RetryOptions;
  readonly timeoutMs: number;
}

/** A set of steps that run concurrently. */
export interface Stage {
  readonly steps: readonly Step[];
  /** True after the pivot, where steps are retried and never compensated. */
  readonly forward: boolean;
}

/** Compares the steps of two plans that have the same shape. */
export function haveSameFunctions(some: readonly Stage[], others: readonly Stage[]): boolean {
  const byName = new Map(others.flatMap(({ steps }) => steps.map((step) => [step.name, step] as const)));
  return some.every(({ steps }) =>
    steps.every(
      ({ name, run, compensate }) => run === byName.get(name)?.run && compensate === byName.get(name)?.compensate,
    ),
  );
}

const DEFAULT_ATTEMPTS = 5;
const DEFAULT_MUST_SUCCEED_ATTEMPTS = 30;
const DEFAULT_TIMEOUT_MS = 30_000;
const MAX_STEPS = 100;

/**
 * An immutable builder for the steps of a saga. Each method returns a new plan.
 *
 * @typeParam Input the saga's input.
 * @typeParam Outputs the outputs by step name.
 */
export class SagaPlan<Input, Outputs> {
  readonly stages: readonly Stage[];
  readonly #forward: boolean;

  /** @internal Use `saga()` to create an empty plan. */
  constructor(stages: readonly Stage[], forward: boolean) {
    this.stages = stages;
    this.#forward = forward;
  }

  /**
   * Adds a step that runs after all earlier steps.
   * @throws QuorateError `INVALID_ARGUMENT`
   */
  step<Name extends string, Out>(
    name: Name,
    options: StepOptions<Input, Outputs, Out>,
  ): SagaPlan<Input, Outputs & { readonly [K in Name]: Stored<Out> }> {
    return this.#withStage([this.#buildStep(name, options)]);
  }

  /** Adds steps that run concurrently after all earlier steps. They cannot read each other's outputs. */
  parallel<Group extends Readonly<Record<string, unknown>>>(
    group: { readonly [K in keyof Group]: StepOptions<Input, Outputs, Group[K]> },
  ): SagaPlan<Input, Outputs & { [K in keyof Group]: Stored<Group[K]> }> {
    is.recordOf(is.anything)(group, "saga.parallel", "group");
    const steps = Object.keys(group).map((name) =>
      this.#buildStep(name, group[name] as StepOptions<Input, Outputs, unknown>),
    );
    if (steps.length === 0) throw invalidArgument("a parallel stage has no steps: add at least one");
    return this.#withStage(steps);
  }

  /**
   * Marks the pivot, after which the saga can no longer be cancelled or compensated. Later steps are retried until they
   * succeed; if one uses up its attempts, the saga becomes stuck.
   */
  pivot(): SagaPlan<Input, Outputs> {
    return new SagaPlan(this.stages, true);
  }

  /**
   * The plan's step names, stages and pivot, encoded as a string. A process can resume another process's saga only if
   * their plans have the same shape.
   */
  get shape(): string {
    return this.stages
      .map(({ steps, forward }) => `${forward ? "!" : ""}${steps.map(({ name }) => name).join("+")}`)
      .join(",");
  }

  #withStage<Next>(steps: readonly Step[]): SagaPlan<Input, Next> {
    const stages = [...this.stages, { steps, forward: this.#forward }];
    const names = stages.flatMap((stage) => stage.steps.map(({ name }) => name));
    const duplicate = names.find((name, at) => names.indexOf(name) !== at);
    if (duplicate !== undefined)
      throw invalidArgument(`two steps are named ${JSON.stringify(duplicate)}: use unique names`);
    if (names.length > MAX_STEPS) throw invalidArgument(`a saga has ${names.length} steps: use at most ${MAX_STEPS}`);
    return new SagaPlan(stages, this.#forward);
  }

  #buildStep<Out>(name: string, options: StepOptions<Input, Outputs, Out>): Step {
    stepName(name, "saga.step", "name");
    options = checkOptions(`saga step ${name}`, options, STEP);
    const { run, compensate, retry = {}, compensateRetry = {}, timeoutMs = DEFAULT_TIMEOUT_MS } = options;
    if (this.#forward && compensate !== undefined) {
      throw invalidArgument(`the step ${name} is after the pivot, so it is never compensated: remove compensate`);
    }
    const { attempts = this.#forward ? DEFAULT_MUST_SUCCEED_ATTEMPTS : DEFAULT_ATTEMPTS } = retry;
    const { attempts: compensateAttempts = DEFAULT_MUST_SUCCEED_ATTEMPTS } = compensateRetry;
    return {
      name,
      run: run as Step["run"],
      compensate: (compensate as Step["compensate"] | undefined) ?? null,
      attempts,
      compensateAttempts,
      retry,
      compensateRetry,
      timeoutMs,
    };
  }
}

/** Parses `SagaPlan.shape`. */
export function stagesOfShape(shape: string): readonly { readonly names: string[]; readonly forward: boolean }[] {
  const stages = shape === "" ? [] : shape.split(",");
  return stages.map((stage) => ({ names: stage.replace("!", "").split("+"), forward: stage.startsWith("!") }));
}

/**
 * Creates an empty saga plan: `saga<Order>().step(…).step(…)`.
 *
 * @typeParam Input the saga's input.
 */
export function saga<Input>(): SagaPlan<Input, Readonly<Record<never, never>>> {
  return new SagaPlan([], false);
}
