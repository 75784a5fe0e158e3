/**
 * Try-confirm-cancel (TCC) transactions, for services that support reservations. Every service makes a reservation, and
 * then either all are confirmed or all are cancelled.
 *
 *     try a, try b ──all done──▶ pivot ──▶ confirm a, confirm b ──▶ done
 *            └─refusal, failure or cancellation──▶ cancel every service that may have reserved ──▶ compensated
 *
 * A TCC transaction is a two-stage saga (`../saga/`), with the same record, takeover and operator actions. It gives
 * more isolation than a plain saga, because a reserved resource is unavailable to others but not yet consumed. Confirm
 * and cancel calls are retried until they succeed or the transaction becomes stuck, so a service that has made a
 * reservation must be able to do either.
 *
 * The service must use a barrier (`barrier.ts`) to handle the three TCC anomalies: a cancel without a try, a try after
 * its cancel, and duplicate calls.
 */

import type { Stored } from "../../client/codec/stored.ts";
import type { CallOptions } from "../../client/connection/store.ts";
import type { SessionSource } from "../../client/session/session.ts";
import { implementation, invalidArgument, required, type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { withOutputOf } from "../saga/outputs.ts";
import {
  type CompensationContext,
  SagaPlan,
  type StepContext,
  type StepOptions,
  type StepRetryOptions,
  saga,
  stepName,
  stepRetry,
} from "../saga/plan.ts";
import { type SagaDefinition, type SagaOptions, Sagas, type SagaType } from "../saga/sagas.ts";

/**
 * A service in a try-confirm-cancel (TCC) transaction.
 *
 * @typeParam Input the input passed to every service.
 * @typeParam Out the result of `try`, which is stored with its types.
 */
export interface TccService<Input, Out> {
  /** Makes a reservation. `context.key` ends with `/try`. */
  readonly try: (input: Input, context: StepContext<unknown>) => Out | Promise<Out>;
  /** Confirms the reservation. `context.key` ends with `/confirm`. */
  readonly confirm: (input: Input, context: CompensationContext<unknown, Out>) => unknown;
  /** Releases the reservation, if one was made. `context.key` ends with `/cancel`. */
  readonly cancel: (input: Input, context: CompensationContext<unknown, Out>) => unknown;
  /** Retry policy of `try`. */
  readonly retry?: StepRetryOptions;
  /** Retry policy of `confirm` and `cancel`. */
  readonly endRetry?: StepRetryOptions;
  /** Timeout of each attempt, in ms; default 30 s. */
  readonly timeoutMs?: number;
}

const SERVICE: Spec<TccService<unknown, unknown>> = {
  try: required(is.callback),
  confirm: required(is.callback),
  cancel: required(is.callback),
  retry: stepRetry,
  endRetry: stepRetry,
  timeoutMs: is.positiveLimit,
};

const CONFIRM = ".confirm";

/**
 * An immutable builder for the services of a TCC transaction. Each call returns a new plan.
 *
 * @typeParam Input the input passed to every service.
 * @typeParam Outputs the results of `try`, by service name.
 */
export class TccPlan<Input, Outputs> {
  readonly #services: ReadonlyMap<string, TccService<Input, unknown>>;
  #saga: SagaPlan<Input, Outputs> | undefined;

  /** @internal Use `tcc()` to create an empty plan. */
  constructor(services: ReadonlyMap<string, TccService<Input, unknown>>) {
    this.#services = services;
  }

  /**
   * Adds a service.
   * @throws QuorateError `INVALID_ARGUMENT`
   */
  service<Name extends string, Out>(
    name: Name,
    service: TccService<Input, Out>,
  ): TccPlan<Input, Outputs & { readonly [K in Name]: Stored<Out> }> {
    stepName(name, "tcc.service", "name");
    service = implementation(SERVICE)(service, "tcc.service", name);
    if (this.#services.has(name))
      throw invalidArgument(`two services are named ${JSON.stringify(name)}: use unique names`);
    if (name.endsWith(CONFIRM))
      throw invalidArgument(`invalid service name ${JSON.stringify(name)}: it must not end with ${CONFIRM}`);
    return new TccPlan(new Map([...this.#services, [name, service as TccService<Input, unknown>]]));
  }

  /** @internal Returns the equivalent saga plan. It is always the same one, so that this plan counts as one definition. */
  asSaga(): SagaPlan<Input, Outputs> {
    if (this.#saga !== undefined) return this.#saga;
    if (this.#services.size === 0) throw invalidArgument("the TCC plan has no services: add at least one");
    const tries: Record<string, StepOptions<Input, unknown, unknown>> = {};
    const confirms: Record<string, StepOptions<Input, unknown, undefined>> = {};
    for (const [name, service] of this.#services) {
      const { retry = {}, endRetry = {}, timeoutMs } = service;
      const limit = timeoutMs === undefined ? {} : { timeoutMs };
      tries[name] = {
        run: (input, context) => service.try(input, serviceContext(context, name, "try")),
        compensate: (input, context) => service.cancel(input, serviceContext(context, name, "cancel")),
        retry,
        compensateRetry: endRetry,
        ...limit,
      };
      confirms[`${name}${CONFIRM}`] = {
        run: async (input, context) => {
          await service.confirm(input, serviceContext(withOutputOf(context, name), name, "confirm"));
          // No later step needs the result of `confirm`, so it is not stored.
          return undefined;
        },
        retry: endRetry,
        ...limit,
      };
    }
    const plan: SagaPlan<Input, unknown> = saga<Input>().parallel(tries).pivot().parallel(confirms);
    this.#saga = new SagaPlan(plan.stages, true);
    return this.#saga;
  }
}

/**
 * Returns the context to pass to a service. Its try, confirm and cancel calls share one branch and differ in the key's
 * suffix.
 */
function serviceContext<Context extends StepContext<unknown>>(
  context: Context,
  name: string,
  operation: string,
): Context {
  const branch = `${context.branch.slice(0, context.branch.lastIndexOf("/"))}/${name}`;
  // A spread would read `output`, which throws if it was not stored.
  const copy = Object.defineProperties({}, Object.getOwnPropertyDescriptors(context)) as Context;
  return Object.assign(copy, { step: name, branch, key: `${branch}/${operation}` });
}

/**
 * Creates an empty TCC plan: `tcc<Trip>().service("hotel", …).service("flight", …)`.
 *
 * @typeParam Input the input passed to every service.
 */
export function tcc<Input>(): TccPlan<Input, Readonly<Record<never, never>>> {
  return new TccPlan(new Map());
}

/**
 * Try-confirm-cancel (TCC) transactions: reserve in every service, then confirm all or cancel all.
 *
 * @example
 * ```ts
 * const plan = tcc<{ nights: number }>()
 *   .service("hotel", {
 *     try: ({ nights }, { key }) => hotel.reserve(nights, key),
 *     confirm: (_, { key, output }) => hotel.book(output, key),
 *     cancel: (_, { key }) => hotel.release(key),
 *   })
 *   .service("flight", flight);
 * await using trips = q.tcc.define("trip", plan);
 * const trip = await trips.start({ nights: 3 }, { id: "trip-7" });
 * await trip.result();
 * ```
 */
export class Tcc {
  readonly #sagas: Sagas;

  /** @internal Use `q.tcc`. */
  constructor(sessions: SessionSource) {
    this.#sagas = new Sagas(sessions, "tcc");
  }

  /**
   * Defines a TCC transaction type, like `q.sagas.define`.
   * @throws QuorateError `INVALID_ARGUMENT`
   */
  define<Input, Outputs>(
    name: string,
    plan: TccPlan<Input, Outputs>,
    options: SagaOptions = {},
  ): SagaDefinition<Input, Outputs> {
    is.objectWith("a plan from tcc().service()", "asSaga")(plan, "tcc.define", "plan");
    return this.#sagas.define(name, plan.asSaga(), options);
  }

  /** Returns a TCC transaction type that another process defines, like `q.sagas.type`. */
  type<Input, Outputs>(name: string): SagaType<Input, Outputs> {
    return this.#sagas.type(name);
  }

  /** Yields the names of the TCC transaction types that have keys in the store, in sorted order. */
  types(options?: CallOptions): AsyncGenerator<string, void, undefined> {
    return this.#sagas.types(options);
  }
}
