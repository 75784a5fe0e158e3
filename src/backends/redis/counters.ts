/**
 * Counters and rate limiters. Each update borrows a writer ID from a pool, and the server records each writer's last
 * sequence number and result. The number of records therefore grows with a client's concurrency, not with its number of
 * updates.
 */

import { Backoff } from "../../client/connection/backoff.ts";
import { hasCode, OperationContext } from "../../client/context/operation-context.ts";
import { parseCounterValue } from "../../client/coordination/counter.ts";
import { mismatch, outcomeUnknown } from "../../client/coordination/errors.ts";
import {
  longestWaitMs,
  parseSettings,
  shortestWindowMs,
  warnOtherSettings,
} from "../../client/coordination/rate-limit/conflict.ts";
import type { RateLimiterOptions } from "../../client/coordination/rate-limiter.ts";
import type { CounterDriver, RateLimiterDriver } from "../../client/drivers/driver.ts";
import { isTransient } from "../../client/drivers/policy/failure-policy.ts";
import { describeNamed } from "../../client/kv/names.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import { nodeRandom } from "../../shared/node/random.ts";
import type { Reply, Script } from "./connection/connection.ts";
import type { Context } from "./context.ts";
import { keyOf } from "./keys.ts";
import { ADD, READ_COUNTER, RECORD_MS, SET } from "./scripts/counter.ts";
import { ADMIT, PAUSE, RATE_STATUS } from "./scripts/rate-limiter.ts";

/** The counters and rate limiters of one client. */
export class Counters {
  readonly #context: Context;
  readonly #random = nodeRandom();
  readonly #idleWriters: string[] = [];
  #sequence = 0;

  constructor(context: Context) {
    this.#context = context;
  }

  counter(name: string): CounterDriver {
    const key = keyOf(this.#context.connection.keyPrefix, "counter", name);
    const description = describeNamed("counter", name);
    return {
      get: async () =>
        parseCounterValue((await this.#context.connection.run(READ_COUNTER, [key], [])) as string | null, description),
      add: async (delta, ctx) => numberOf(await this.#update(description, ADD, key, [String(delta)], ctx), description),
      set: async (value, ctx) => numberOf(await this.#update(description, SET, key, [String(value)], ctx), description),
    };
  }

  rateLimiter(name: string, { limit, windowMs }: RateLimiterOptions): RateLimiterDriver {
    const key = keyOf(this.#context.connection.keyPrefix, "rate", name);
    const description = describeNamed("rate limiter", name);
    // The bound, some 285,000 years, keeps the expiry time within what Redis accepts.
    const own = { limit, windowMs: Math.min(Math.ceil(windowMs), Number.MAX_SAFE_INTEGER) };
    const args = [own.limit, own.windowMs, shortestWindowMs(own), longestWaitMs(own)].map(String);
    return {
      take: async (cost, ctx) => {
        const reply = await this.#update(description, ADMIT, key, [...args, String(cost)], ctx);
        const [result, settings] = typeof reply === "object" && reply?.length === 2 ? reply : [reply];
        const opened = parseSettings(String(settings));
        if (opened !== null) warnOtherSettings(this.#context.clock, description, opened, own);
        return Number(numberOf(result, description)) || null;
      },
      status: async () => {
        const reply = await this.#context.connection.run(RATE_STATUS, [key], ["", "0", ...args, "0"]);
        const fields = typeof reply === "object" && reply?.length === 3 ? reply : [reply];
        const [remaining = 0, resetMs = 0, paused] = fields.map((field) => Number(numberOf(field, description)));
        return { remaining, resetMs, paused: paused === 1 };
      },
      pause: async (durationMs, ctx) => {
        numberOf(await this.#update(description, PAUSE, key, [...args, String(durationMs)], ctx), description);
      },
    };
  }

  async #update(
    description: string,
    script: Script,
    key: string,
    operands: readonly string[],
    ctx: OperationContext,
  ): Promise<Reply> {
    const writer = this.#idleWriters.pop() ?? this.#context.newId();
    const args = [writer, String(++this.#sequence), ...operands];
    const deadline = nodeClock.now() + RECORD_MS / 2;
    try {
      return await this.#context.connection.run(script, [key], args, undefined, ctx);
    } catch (error) {
      if (!hasCode(error, "OUTCOME_UNKNOWN")) throw error;
      using boundedCtx = new OperationContext(nodeClock, { timeoutMs: Math.max(0, deadline - nodeClock.now()) }, ctx);
      return await this.#resend(script, key, args, boundedCtx).catch((cause: unknown) => {
        throw outcomeUnknown(description, cause);
      });
    } finally {
      this.#idleWriters.push(writer);
    }
  }

  async #resend(script: Script, key: string, args: readonly string[], ctx: OperationContext): Promise<Reply> {
    const backoff = new Backoff(this.#random);
    for (;;) {
      await ctx.sleep(backoff.next());
      ctx.throwIfDone();
      try {
        return await this.#context.connection.run(script, [key], args, undefined, ctx);
      } catch (error) {
        if (!isTransient(error)) throw error;
      }
    }
  }
}

function numberOf(reply: Reply | undefined, description: string): bigint {
  if (typeof reply === "string") return BigInt(reply);
  throw mismatch(description, JSON.stringify(String(reply)), "a number");
}
