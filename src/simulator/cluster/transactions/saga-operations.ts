/**
 * Workload operations that start, await and cancel sagas, and resume those of other clients. Each step calls a service
 * that uses a saga barrier for idempotency. A call may fail before or after it takes effect, be duplicated with a
 * delay, or be refused.
 */

import type { CallOptions } from "../../../client/connection/store.ts";
import { hasCode } from "../../../client/context/operation-context.ts";
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { refused } from "../../../transactions/saga/errors.ts";
import { type CompensationContext, type SagaPlan, saga } from "../../../transactions/saga/plan.ts";
import type { SagaDefinition } from "../../../transactions/saga/sagas.ts";
import { storeBarrier } from "../../../transactions/tcc/store-barrier.ts";
import { pick } from "../plan/pick.ts";
import type { BackgroundJob, ClientContext, Operation } from "../recipes/client-context.ts";
import { outcomeOfError } from "../recipes/write-outcome.ts";
import { SAGA_TYPE, type SagaStep, SERVED } from "./saga-history.ts";

/** The input of a saga. */
interface Order {
  /** The step that fails permanently, or null. */
  readonly refuses: SagaStep | null;
  /** The step whose calls all time out during the fault phase, or null. Their requests are lost or arrive late. */
  readonly delays: SagaStep | null;
}

type Context = CompensationContext<unknown, unknown>;

const SERVICE = "office";
/** The maximum delay before a delayed or duplicated request is delivered. */
const MAX_DUPLICATE_DELAY_MS = 2_000;
const RETRY = { baseMs: 20, maxMs: 1_000, attempts: Number.POSITIVE_INFINITY };
const STEP_MS = 3_000;

export const resumeSagas: BackgroundJob = async (ctx) => void definitionOf(ctx);

export const useSagas: Operation = async (ctx) => {
  const { random, shared } = ctx;
  const { sagas } = shared.transactions;
  const id = String(shared.nextNumber("saga"));
  const drawStep = (): SagaStep | null =>
    random.bernoulli(0.3) ? pick(random, ["hold", "pay", "pack", "send"] as const) : null;
  const order: Order = { refuses: drawStep(), delays: drawStep() };
  const started = sagas.start(ctx.incarnation, id);
  try {
    const handle = await definitionOf(ctx).start(order, { id, ...ctx.callOptions() });
    started.outcome = "acknowledged";
    if (random.bernoulli(0.2)) {
      await ctx.sleep(shared.plan.holdMs);
      if (await handle.cancel(ctx.callOptions())) started.cancelled = true;
    }
    await handle.result(ctx.callOptions());
    started.reported = "done";
  } catch (error) {
    if (started.outcome === "in flight") started.outcome = outcomeOfError(error);
    if (!hasCode(error, "SAGA_COMPENSATED")) throw error;
    started.reported = "compensated";
  }
};

function definitionOf(ctx: ClientContext): SagaDefinition<Order, unknown> {
  return ctx.cached("saga", () => ctx.quorate.sagas.define(SAGA_TYPE, planOf(ctx)));
}

/** Builds a saga with sequential steps, two parallel steps, and a final step that has no compensation. */
function planOf(ctx: ClientContext): SagaPlan<Order, unknown> {
  const step = (name: SagaStep) => ({
    run: (order: Order, context: object) => serve(ctx, name, "run", context as Context, order),
    retry: { ...RETRY, attempts: 3 },
    timeoutMs: STEP_MS,
  });
  const compensableStep = (name: SagaStep) => ({
    ...step(name),
    compensate: (order: Order, context: object) => serve(ctx, name, "compensate", context as Context, order),
    compensateRetry: RETRY,
  });
  return saga<Order>()
    .step("hold", compensableStep("hold"))
    .parallel({ pay: compensableStep("pay"), pack: compensableStep("pack") })
    .step("send", compensableStep("send"))
    .pivot()
    .step("tell", { ...step("tell"), retry: RETRY });
}

async function serve(
  ctx: ClientContext,
  step: SagaStep,
  kind: "run" | "compensate",
  { id, key, signal, fence }: Context,
  { refuses, delays }: Order,
): Promise<number> {
  const { incarnation, random, shared } = ctx;
  const { holdMs, transactions } = shared.plan;
  const { lost = 0, repeated = 0 } = transactions ?? {};
  shared.transactions.sagas.called(incarnation, { id, step, kind });
  if (kind === "run" && refuses === step) throw refused(`there is no ${step}`);
  await ctx.sleep(holdMs / 4);
  const fails = (): boolean => !shared.faultsEnded && random.bernoulli(lost / 2);
  const barrier = ctx.cached("barrier", () => storeBarrier(ctx.quorate.kv, SERVICE));
  const call = async (options: CallOptions): Promise<void> => {
    await barrier.once(key, (tx) => tx.put(`${SERVED}${id}/${step}/${kind}`, String(fence)), options);
  };
  // The caller cannot cancel a request that is delayed in the network.
  const deliverLater = (): void => {
    incarnation.clock.after(random.between(0, MAX_DUPLICATE_DELAY_MS), () => void call({}).catch(() => undefined));
  };
  if (!shared.faultsEnded && random.bernoulli(repeated)) deliverLater();
  const isDelayed = !shared.faultsEnded && kind === "run" && delays === step;
  if (isDelayed || fails()) {
    if (random.bernoulli(0.5)) deliverLater();
    throw unavailable("exceeded its timeout");
  }
  await call({ signal });
  if (fails()) throw unavailable("was not answered");
  return Number(fence);
}

function unavailable(reason: string): QuorateError {
  return new QuorateError("UNAVAILABLE", GrpcStatus.unavailable, `the call ${reason}`, { retryable: true });
}
