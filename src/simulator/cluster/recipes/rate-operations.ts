/** The workload of rate limiters: concurrent calls with costs and timeouts, and pauses. */

import type { EventTime } from "../history.ts";
import type { ClientContext, Operation } from "./client-context.ts";
import type { RecipeRecorder } from "./recorder.ts";

export const SIMULATED_RATE = { limit: 40, windowMs: 1_000 } as const;
/** Enough names for a client's limiters to share requests. */
const NAMES = 4;

/** A call that a limiter admitted. */
export interface RateAdmission {
  readonly name: string;
  readonly cost: number;
  readonly invoked: EventTime;
  readonly returned: EventTime;
}

const admissions = new WeakMap<RecipeRecorder, RateAdmission[]>();

export function admissionsOf(recorder: RecipeRecorder): RateAdmission[] {
  const recorded = admissions.get(recorder) ?? [];
  admissions.set(recorder, recorded);
  return recorded;
}

export const useRateLimiters: Operation = async (ctx) => {
  const callers = Array.from({ length: 1 + ctx.random.below(5) }, async () => {
    const name = `r${ctx.random.below(NAMES)}`;
    for (let left = 1 + ctx.random.below(4); left > 0; left--) await call(ctx, name);
  });
  await Promise.allSettled(callers);
  await Promise.all(callers);
};

async function call(ctx: ClientContext, name: string): Promise<void> {
  const { random, recorder } = ctx;
  const limiter = ctx.quorate.rateLimiter(name, SIMULATED_RATE);
  const isHurried = !ctx.shared.faultsEnded && random.bernoulli(0.1);
  const options = { ...ctx.callOptions(), ...(isHurried && { timeoutMs: random.between(1, 20) }) };
  const kind = random.below(40);
  if (kind === 0) return await limiter.pause(random.between(1, 1_000), options);
  if (kind === 1) return await limiter.resume(options);
  const cost = kind < 10 || random.bernoulli(0.6) ? 1 : 1 + random.below(SIMULATED_RATE.limit / 2);
  const invoked = recorder.timestamp();
  if (kind < 10) await limiter.acquire(options);
  else if (kind < 22) await limiter.acquire({ ...options, cost });
  else if (!(await limiter.tryAcquire({ ...options, cost }))) return;
  admissionsOf(recorder).push({ name, cost, invoked, returned: recorder.timestamp() });
}
