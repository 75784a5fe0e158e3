import type { LockHolder } from "../../errors.ts";
import { checkOptions } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { Backoff } from "../connection/backoff.ts";
import { stoppable } from "../connection/stoppable.ts";
import type { CallOptions } from "../connection/store.ts";
import { OperationContext } from "../context/operation-context.ts";
import { whileHeld } from "../coordination/hold.ts";
import type { DistributedElection, ElectedLeader, HeldLeadership } from "../coordination/interfaces.ts";
import { type KeepLeadingOptions, keepLeading, type LeaderWork } from "../coordination/keep-leading.ts";
import { monitorOwnHolds } from "../coordination/own-holds.ts";
import { describeNamed } from "../kv/names.ts";
import { type Acquisition, contend, type Granted } from "./acquisition.ts";
import type { ElectionDriver, LeaderClaim } from "./driver.ts";
import { leaseLost } from "./errors.ts";
import { BackendHold } from "./hold.ts";
import { orTimeout } from "./lock.ts";
import { nameHolder } from "./name-holder.ts";
import { ACQUIRE, CALL, OBSERVE } from "./option-rules.ts";
import { Activity, isTransient } from "./policy/failure-policy.ts";
import { bounded, type Runtime } from "./runtime.ts";

class BackendLeadership extends BackendHold implements HeldLeadership {
  readonly #runtime: Runtime;
  readonly #acquisition: Acquisition<LeaderClaim>;
  /** Settles when all earlier `proclaim` calls and their requests have settled, so that the last value wins. */
  #proclaimed: Promise<unknown> = Promise.resolve();

  constructor(runtime: Runtime, granted: Granted<LeaderClaim>) {
    super(runtime, granted);
    this.#runtime = runtime;
    this.#acquisition = granted.acquisition;
  }

  async proclaim(value: string, options?: CallOptions): Promise<void> {
    is.text(value, "leadership.proclaim", "value");
    options = checkOptions("leadership.proclaim", options, CALL);
    this.assertHeld();
    let inFlight = this.#proclaimed;
    const call = this.#runtime.call(this.what, bounded(options), async (ctx) => {
      await ctx.race(inFlight);
      const send = async (): Promise<boolean> => {
        if (!this.held) return false;
        const request = this.#acquisition.claim.proclaim(value, ctx);
        inFlight = request.catch(() => undefined);
        return await request;
      };
      return await ctx.raceWrite(this.what, () => this.#runtime.retry(this.what, ctx, send, isTransient));
    });
    this.#proclaimed = call.catch(() => undefined).then(() => inFlight);
    if (await call) return;
    this.#acquisition.lose(leaseLost(this.what, "it expired or was removed on the server"));
    this.assertHeld();
  }

  resign(options?: CallOptions): Promise<void> {
    return this.release(options);
  }
}

/** A leader election built on a backend's driver. */
export class BackendElection implements DistributedElection {
  readonly name: string;
  readonly #runtime: Runtime;
  readonly #driver: ElectionDriver;
  readonly #description: string;
  readonly #ttlMs: number | undefined;

  constructor(runtime: Runtime, driver: ElectionDriver, name: string, ttlMs?: number) {
    this.#ttlMs = ttlMs;
    this.name = name;
    this.#runtime = runtime;
    this.#driver = driver;
    this.#description = describeNamed("election", name);
  }

  campaign(value?: string, options?: CallOptions): Promise<HeldLeadership> {
    return this.#campaign(value, options);
  }

  async #campaign(
    value = "",
    options?: CallOptions,
    activity = new Activity(this.#runtime.progress, this.#description, "call"),
  ): Promise<HeldLeadership> {
    is.text(value, "election.campaign", "value");
    options = checkOptions("election.campaign", options, ACQUIRE);
    const demand = {
      description: this.#description,
      value,
      permits: 1,
      blocking: options.timeoutMs !== 0,
      ttlMs: this.#ttlMs,
    };
    return await this.#runtime.call(this.#description, options, async (ctx) => {
      const since = this.#runtime.clock.now();
      try {
        const contending = contend(this.#runtime, this.#driver, demand, ctx, activity);
        const granted = await monitorOwnHolds(this.#runtime.clock, this.#description, contending);
        return new BackendLeadership(this.#runtime, orTimeout(granted, ctx));
      } catch (error) {
        throw await nameHolder(this.#runtime, error, {
          demand,
          activity,
          since,
          readHolder: (read) => this.#holder(read),
        });
      }
    });
  }

  async #holder(ctx: OperationContext): Promise<LockHolder | null> {
    const leader = await this.#driver.leader(ctx);
    return leader === null ? null : { label: leader.value, fence: leader.fence };
  }

  async run<T>(lead: (leadership: HeldLeadership) => Promise<T>, value?: string, options?: CallOptions): Promise<T> {
    is.callback(lead, "election.run", "lead");
    options = checkOptions("election.run", options, ACQUIRE);
    return await whileHeld(await this.campaign(value, options), lead);
  }

  keepLeading(lead: LeaderWork<HeldLeadership>, value?: string, options?: KeepLeadingOptions): Promise<void> {
    const activity = new Activity(this.#runtime.progress, this.#description, "longRunning");
    return keepLeading(this.#runtime, (call) => this.#campaign(value, call, activity), lead, options);
  }

  async leader(options?: CallOptions): Promise<ElectedLeader | null> {
    options = checkOptions("election.leader", options, CALL);
    return await this.#runtime.read(this.#description, options, (ctx) => this.#driver.leader(ctx));
  }

  observe(options?: Pick<CallOptions, "signal">): AsyncGenerator<ElectedLeader | null, void, undefined> {
    options = checkOptions("election.observe", options, OBSERVE);
    return stoppable(options.signal, (signal) => this.#changes(signal));
  }

  /** Yields leader changes. Ends without an error on abort and on `close`. */
  async *#changes(signal: AbortSignal): AsyncGenerator<ElectedLeader | null, void, undefined> {
    const runtime = this.#runtime;
    if (runtime.open.reason !== null) throw runtime.open.reason;
    using ctx = new OperationContext(runtime.clock, { signal, label: this.#description }, runtime.open);
    const states = this.#watch(ctx);
    let last: ElectedLeader | null | undefined;
    try {
      while (!ctx.isDone) {
        const { value: leader } = await runtime.awaited(ctx.race(states.next()));
        if (last !== undefined && leader?.fence === last?.fence && leader?.value === last?.value) continue;
        last = leader;
        yield leader;
      }
    } catch (error) {
      if (!ctx.isDone) throw error;
    } finally {
      // Not awaited: the driver may be in the middle of a request.
      states.return(null).catch(() => undefined);
    }
  }

  /**
   * Yields the leaders that the driver's watch reports. Restarts the watch with backoff when it ends or fails
   * transiently, until `ctx` ends.
   */
  async *#watch(ctx: OperationContext): AsyncGenerator<ElectedLeader | null, null, undefined> {
    const backoff = new Backoff(this.#runtime.random);
    using activity = new Activity(this.#runtime.progress, this.#description, "longRunning");
    for (;;) {
      let failure: unknown;
      let states = 0;
      try {
        for await (const leader of this.#driver.watch(ctx)) {
          // The first value comes from a read and does not show that the watch works, so only later values reset the
          // backoff.
          if (++states > 1) backoff.reset();
          activity.progressed();
          yield leader;
        }
      } catch (error) {
        if (ctx.isDone || !activity.shouldRetry(error)) throw error;
        failure = error;
      }
      await this.#runtime.backOff(activity, ctx, backoff, failure);
    }
  }
}
