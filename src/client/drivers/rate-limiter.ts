import { checkOptions } from "../../shared/arguments/check.ts";
import type { CallOptions } from "../connection/store.ts";
import type { OperationContext } from "../context/operation-context.ts";
import type { DistributedRateLimiter } from "../coordination/interfaces.ts";
import { describeNamed } from "../kv/names.ts";
import type { RateLimiterDriver } from "./driver.ts";
import { CALL } from "./option-rules.ts";
import { bounded, type Runtime } from "./runtime.ts";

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

  async tryAcquire(options?: CallOptions): Promise<boolean> {
    options = checkOptions("rateLimiter.tryAcquire", options, CALL);
    return (await this.#runtime.call(this.#description, bounded(options), (ctx) => this.#take(ctx))) === null;
  }

  async acquire(options?: CallOptions): Promise<void> {
    options = checkOptions("rateLimiter.acquire", options, CALL);
    await this.#runtime.call(this.#description, options, async (ctx) => {
      for (;;) {
        const remainingMs = await this.#take(ctx);
        if (remainingMs === null) return;
        ctx.beforeBlocking();
        await ctx.sleep(Math.max(1, remainingMs));
      }
    });
  }

  #take(ctx: OperationContext): Promise<number | null> {
    return this.#runtime.write(this.#description, ctx, () => this.#driver.take(ctx));
  }
}
