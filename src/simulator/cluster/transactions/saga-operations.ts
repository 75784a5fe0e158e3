/**
 * Programs that start sagas, wait for them, cancel some, and go on with those of others. Steps are calls of a service that
 * keeps a barrier: calls fail before or after they were done, come again late, and are refused.
 */

import type { CallOptions } from "../../../client/connection/store.ts";
import { hasCode } from "../../../client/context/operation-context.ts";
import { refused } from "../../../client/transactions/saga/errors.ts";
import { type CompensationContext, type SagaPlan, saga } from "../../../client/transactions/saga/plan.ts";
import type { SagaDefinition } from "../../../client/transactions/saga/sagas.ts";
import { storeBarrier } from "../../../client/transactions/tcc/store-barrier.ts";
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { pick } from "../plan/pick.ts";
import type { Role, Use, User } from "../recipes/client-context.ts";
import { fateOf } from "../recipes/write-outcome.ts";
import { SAGA_TYPE, type SagaStep, SERVED } from "./saga-history.ts";

/** What a saga is started with. */
interface Order {
  /** The step that is refused for good; null: none is. */
  readonly refuses: SagaStep | null;
  /** The step whose requests all arrive after the caller has given up, or null. */
  readonly delays: SagaStep | null;
}

type Context = CompensationContext<unknown, unknown>;

const SERVICE = "office";
/** A call that comes again does so within this time. */
const AGAIN_MS = 2_000;
const RETRY = { baseMs: 20, maxMs: 1_000, attempts: Number.POSITIVE_INFINITY };
const STEP_MS = 3_000;

export const goOnWithSagas: Role = async (user) => void definitionOf(user);

export const useSagas: Use = async (user) => {
  const { random, stage } = user;
  const { sagas } = stage.transactions;
  const id = String(stage.nextUse("saga"));
  const drawStep = (): SagaStep | null =>
    random.chance(0.3) ? pick(random, ["hold", "pay", "pack", "send"] as const) : null;
  const order: Order = { refuses: drawStep(), delays: drawStep() };
  const started = sagas.start(user.life, id);
  try {
    const handle = await definitionOf(user).start(order, { id, ...user.patience() });
    started.fate = "acknowledged";
    if (random.chance(0.2)) {
      await user.sleep(stage.plan.holdMs);
      if (await handle.cancel(user.patience())) started.cancelled = true;
    }
    await handle.result(user.patience());
    started.told = "done";
  } catch (error) {
    if (started.fate === "under way") started.fate = fateOf(error);
    if (!hasCode(error, "SAGA_COMPENSATED")) throw error;
    started.told = "compensated";
  }
};

function definitionOf(user: User): SagaDefinition<Order, unknown> {
  return user.kept("saga", () => user.quorate.sagas.define(SAGA_TYPE, planOf(user)));
}

/** One behind the other, two at once, and one that is not undone. */
function planOf(user: User): SagaPlan<Order, unknown> {
  const step = (name: SagaStep) => ({
    run: (order: Order, context: object) => serve(user, name, "run", context as Context, order),
    retry: { ...RETRY, attempts: 3 },
    timeoutMs: STEP_MS,
  });
  const undone = (name: SagaStep) => ({
    ...step(name),
    compensate: (order: Order, context: object) => serve(user, name, "compensate", context as Context, order),
    compensateRetry: RETRY,
  });
  return saga<Order>()
    .step("hold", undone("hold"))
    .parallel({ pay: undone("pay"), pack: undone("pack") })
    .step("send", undone("send"))
    .pivot()
    .step("tell", { ...step("tell"), retry: RETRY });
}

async function serve(
  user: User,
  step: SagaStep,
  kind: "run" | "compensate",
  { id, key, signal, fence }: Context,
  { refuses, delays }: Order,
): Promise<number> {
  const { life, random, stage } = user;
  const { holdMs, transactions } = stage.plan;
  const { lost = 0, repeated = 0 } = transactions ?? {};
  stage.transactions.sagas.called(life, { id, step, kind });
  if (kind === "run" && refuses === step) throw refused(`there is no ${step}`);
  await user.sleep(holdMs / 4);
  const fails = (): boolean => !stage.calm && random.chance(lost / 2);
  const barrier = user.kept("barrier", () => storeBarrier(user.quorate.kv, SERVICE));
  const call = async (options: CallOptions): Promise<void> => {
    await barrier.once(key, (tx) => tx.put(`${SERVED}${id}/${step}/${kind}`, String(fence)), options);
  };
  // The caller cannot cancel a request that is delayed in the network.
  const comesLater = (): void => {
    life.clock.after(random.between(0, AGAIN_MS), () => void call({}).catch(() => undefined));
  };
  if (!stage.calm && random.chance(repeated)) comesLater();
  const isDelayed = !stage.calm && kind === "run" && delays === step;
  if (isDelayed || fails()) {
    if (random.chance(0.5)) comesLater();
    throw unavailable("did not come in time");
  }
  await call({ signal });
  if (fails()) throw unavailable("was not answered");
  return Number(fence);
}

function unavailable(what: string): QuorateError {
  return new QuorateError("UNAVAILABLE", GrpcStatus.unavailable, `the call ${what}`, { retryable: true });
}
