/** The workload of entities: each client calls and reads a few accounts, repeats payments, and transfers between stores. */
import { assert, GrpcStatus, hasCode, QuorateError } from "../../../errors.ts";
import type { EntityPlan } from "../plan/entity-plan.ts";
import { pick } from "../plan/pick.ts";
import type { BackgroundJob, ClientContext, Operation } from "../recipes/client-context.ts";
import { type Accounts, accountsOf, Refusal, STORE_PREFIXES } from "./accounts.ts";
import { type Attempt, type AttemptOutcome, NO_RUN, type Payment, type Transfer } from "./history.ts";

interface Target {
  readonly prefix: string;
  readonly key: string;
}

/** Resolves with whether the operation was acknowledged. */
type Action = (ctx: ClientContext, operation: string) => Promise<boolean>;

/** The errors with which a call promises that it has had no effect. */
const REFUSALS = ["TIMEOUT", "ABORTED", "CONFLICT", "NO_SPACE"] as const;
const MAX_AMOUNT = 60;
const MAX_ALARM_DELAY_MS = 1_500;
/** A repetition takes one of this many latest payments, so that it often overlaps the first attempt. */
const RECENT_PAYMENTS = 4;
const TRANSFER_TIMEOUT_MS = 5_000;

export const startEntityWorkers: BackgroundJob = async (ctx) => void accountsOf(ctx);

/** Completes only if something was acknowledged, so that the liveness check requires that. */
export const useEntities: Operation = async (ctx) => {
  const { random, shared } = ctx;
  const { atOnce, transfers } = planOf(ctx);
  const actions = Array.from({ length: 1 + random.below(atOnce) }, () =>
    random.bernoulli(transfers) ? transfer : pick(random, [look, read, pay, pay, repeat, remind, forget]),
  );
  const acknowledged = await Promise.all(actions.map((act) => act(ctx, `call ${shared.nextNumber("entity call")}`)));
  if (!acknowledged.includes(true)) throw new QuorateError("UNAVAILABLE", GrpcStatus.unavailable, "no call succeeded");
};

const look: Action = (ctx, operation) =>
  attempt(ctx, operation, drawTarget(ctx), async (accounts, key) => ({
    type: "unchanged",
    run: await accounts.get(key, ctx.callOptions()).look(operation),
  }));

const read: Action = (ctx, operation) =>
  attempt(ctx, operation, drawTarget(ctx), async (accounts, key) => ({
    type: "read",
    head: (await accounts.read(key, ctx.callOptions()))?.head ?? NO_RUN,
  }));

const pay: Action = (ctx, operation) => {
  const { random, shared } = ctx;
  const drawAmount = (): number => (random.bernoulli(0.3) ? 0 : 1 + random.below(MAX_AMOUNT));
  const amounts = Array.from({ length: 1 + random.below(2) }, drawAmount);
  const payment = { operation, ...drawTarget(ctx), to: drawKey(ctx), amounts };
  if (random.bernoulli(0.5)) return attemptPayment(ctx, payment, undefined);
  shared.entities.payments.push(payment);
  return attemptPayment(ctx, payment, operation);
};

const repeat: Action = (ctx, operation) => {
  const recent = ctx.shared.entities.payments.slice(-RECENT_PAYMENTS);
  if (recent.length === 0) return pay(ctx, operation);
  const payment = pick(ctx.random, recent);
  return attemptPayment(ctx, payment, payment.operation);
};

function attemptPayment(ctx: ClientContext, payment: Payment, callId: string | undefined): Promise<boolean> {
  const { operation, to, amounts } = payment;
  return attempt(ctx, operation, payment, async (accounts, key) => ({
    type: "changed",
    run: await accounts.get(key, { ...ctx.callOptions(), callId }).pay(operation, to, amounts),
  }));
}

const remind: Action = (ctx, operation) =>
  attempt(ctx, operation, drawTarget(ctx), async (accounts, key) => ({
    type: "changed",
    run: await accounts
      .get(key, ctx.callOptions())
      .remind(operation, drawKey(ctx), ctx.random.below(MAX_ALARM_DELAY_MS)),
  }));

/** Clears the account's latest alarm, which may be due. */
const forget: Action = (ctx, operation) => {
  const target = drawTarget(ctx);
  const { runs } = ctx.shared.entities;
  const setter = runs.findLast(({ account, alarms }) => account === target.prefix + target.key && alarms.length > 0);
  return attempt(ctx, operation, target, async (accounts, key) => ({
    type: "changed",
    run: await accounts.get(key, ctx.callOptions()).forget(operation, setter?.alarms[0]?.name ?? "none"),
  }));
};

async function attempt(
  ctx: ClientContext,
  operation: string,
  { prefix, key }: Target,
  call: (accounts: Accounts, key: string) => Promise<AttemptOutcome>,
): Promise<boolean> {
  const { entities: history } = ctx.shared;
  const { name: client, clock } = ctx.incarnation;
  const record: Attempt = {
    operation,
    account: prefix + key,
    client,
    invoked: history.timestamp(),
    wallClock: clock.wallClock(),
    returned: null,
    outcome: { type: "unknown" },
  };
  history.attempts.push(record);
  record.outcome = await call(typeIn(ctx, prefix), key).catch(outcomeOfError);
  record.returned = history.timestamp();
  return record.outcome.type !== "refused" && record.outcome.type !== "unknown";
}

function outcomeOfError(error: unknown): AttemptOutcome {
  if (error instanceof Refusal) return { type: "unchanged", run: error.run };
  if (hasCode(error, "OUTCOME_UNKNOWN")) return { type: "unknown" };
  if (hasCode(error, ...REFUSALS)) return { type: "refused", code: error.code };
  // The workload's loop would tolerate more codes.
  throw new Error(`unexpected error of an entity's call: ${String(error)}`, { cause: error });
}

/** Credits one account, debits another, and sometimes sends a message from that. A refused debit must undo the credit. */
const transfer: Action = async (ctx, name) => {
  const { random, shared } = ctx;
  const [from, to, amount] = [drawTarget(ctx), drawTarget(ctx), 1 + random.below(MAX_AMOUNT)];
  const payee = random.bernoulli(0.4) ? drawKey(ctx) : null;
  const record: Transfer = { name, tries: [], returned: null, outcome: "unknown" };
  shared.entities.transfers.push(record);
  try {
    await ctx.quorate.transaction(
      async (tx) => {
        const [source, target] = [
          tx.on(typeIn(ctx, from.prefix)).get(from.key),
          tx.on(typeIn(ctx, to.prefix)).get(to.key),
        ];
        const runs = [await target.add(`${name}: credit`, amount), await source.add(`${name}: debit`, -amount)];
        if (payee !== null) runs.push(await source.pay(`${name}: fee`, payee, [1]));
        record.tries.push(runs);
      },
      { attempts: 3, timeoutMs: TRANSFER_TIMEOUT_MS, signal: ctx.stopping },
    );
    record.outcome = "committed";
  } catch (error) {
    if (error instanceof Refusal || hasCode(error, "TRANSACTION_ABORTED")) record.outcome = "aborted";
    else if (!hasCode(error, "OUTCOME_UNKNOWN"))
      throw new Error(`unexpected transaction error: ${String(error)}`, { cause: error });
  }
  record.returned = shared.entities.timestamp();
  return record.outcome === "committed";
};

function drawTarget(ctx: ClientContext): Target {
  return { prefix: pick(ctx.random, STORE_PREFIXES), key: drawKey(ctx) };
}

function drawKey(ctx: ClientContext): string {
  return `k${ctx.random.below(planOf(ctx).accounts)}`;
}

function typeIn(ctx: ClientContext, prefix: string): Accounts {
  return accountsOf(ctx).get(prefix) as Accounts;
}

function planOf({ shared }: ClientContext): EntityPlan {
  assert(shared.plan.entities !== undefined, "the plan includes entities but has no settings for them");
  return shared.plan.entities;
}
