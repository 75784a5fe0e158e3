import { checkOptions, MISPLACED, type Spec } from "../../shared/arguments/check.ts";
import type { CallOptions } from "../connection/store.ts";
import type { OperationContext } from "../context/operation-context.ts";
import type { DistributedRateLimiter, RateAcquireOptions, RateLimiterStatus } from "../coordination/interfaces.ts";
import { refuseBareCost } from "../coordination/rate-limit/options.ts";
import { pauseDuration } from "../coordination/rate-limit/pauses.ts";
import { costUpTo } from "../coordination/rate-limiter.ts";
import { describeNamed } from "../kv/names.ts";
import type { RateLimiterDriver } from "./driver.ts";
import { CALL } from "./option-rules.ts";
import { bounded, type Runtime } from "./runtime.ts";

const ACQUIRE: Spec<CallOptions> = {
  ...CALL,
  [MISPLACED]: {
    cost: "this backend cannot order waiters, so small calls could starve a large one; call tryAcquire({ cost }), and after a denial wait for the resetMs of status()",
  },
};

/** A fixed-window rate limiter built on a backend's driver. */
export class BackendRateLimiter implements DistributedRateLimiter {
  readonly name: string;
  readonly limit: number;
  readonly #runtime: Runtime;
  readonly #driver: RateLimiterDriver;
  readonly #description: string;

  constructor(runtime: Runtime, driver: RateLimiterDriver, name: string, limit: number) {
    this.name = name;
    this.limit = limit;
    this.#runtime = runtime;
    this.#driver = driver;
    this.#description = describeNamed("rate limiter", name);
  }

  async tryAcquire(options?: RateAcquireOptions): Promise<boolean> {
    refuseBareCost("rateLimiter.tryAcquire", options);
    const { cost = 1, ...call } = checkOptions("rateLimiter.tryAcquire", options, {
      ...CALL,
      cost: costUpTo(this.limit),
    });
    return (await this.#runtime.call(this.#description, bounded(call), (ctx) => this.#take(cost, ctx))) === null;
  }

  async acquire(options?: CallOptions): Promise<void> {
    refuseBareCost("rateLimiter.acquire", options);
    options = checkOptions("rateLimiter.acquire", options, ACQUIRE);
    await this.#runtime.call(this.#description, options, async (ctx) => {
      for (;;) {
        const remainingMs = await this.#take(1, ctx);
        if (remainingMs === null) return;
        ctx.beforeBlocking();
        await ctx.sleep(Math.max(1, remainingMs));
      }
    });
  }

  async status(options?: CallOptions): Promise<RateLimiterStatus> {
    options = checkOptions("rateLimiter.status", options, CALL);
    return await this.#runtime.read(this.#description, options, (ctx) => this.#driver.status(ctx));
  }

  async pause(durationMs: number, options?: CallOptions): Promise<void> {
    durationMs = Math.ceil(pauseDuration(durationMs, "rateLimiter.pause", "durationMs"));
    options = checkOptions("rateLimiter.pause", options, CALL);
    if (durationMs > 0) await this.#setPause(durationMs, options);
  }

  async resume(options?: CallOptions): Promise<void> {
    await this.#setPause(0, checkOptions("rateLimiter.resume", options, CALL));
  }

  #setPause(durationMs: number, options: CallOptions): Promise<void> {
    return this.#runtime.call(this.#description, bounded(options), (ctx) =>
      this.#runtime.write(this.#description, ctx, () => this.#driver.pause(durationMs, ctx)),
    );
  }

  #take(cost: number, ctx: OperationContext): Promise<number | null> {
    return this.#runtime.write(this.#description, ctx, () => this.#driver.take(cost, ctx));
  }
}
