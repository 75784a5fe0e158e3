/** Simulates a lease server and its drivers on the simulated clock, with slow and lossy requests. */
import type { Clock } from "../../../environment.ts";
import type { QuorateError } from "../../../errors.ts";
import { invalidArgument } from "../../../shared/arguments/check.ts";
import type { VirtualProcess } from "../../../simulator/virtual/process.ts";
import { ProgressMonitor } from "../../connection/progress-monitor.ts";
import { MemoryWorld } from "../../connection/testing/memory-world.ts";
import { type Capabilities, storeCapabilities } from "../../coordination/capabilities.ts";
import { outcomeUnknown } from "../../coordination/errors.ts";
import type { ElectedLeader, RateLimiterStatus } from "../../coordination/interfaces.ts";
import type { RateLimiterOptions } from "../../coordination/rate-limiter.ts";
import { type ClientOf, createClient } from "../client.ts";
import type {
  Backend,
  ClaimRequest,
  CounterDriver,
  DriverContender,
  ElectionDriver,
  LeaderClaim,
  LockDriver,
  RateLimiterDriver,
} from "../driver.ts";
import { unavailable } from "../errors.ts";
import { Lease, type LeaseTerms } from "../lease.ts";
import { isTransient } from "../policy/failure-policy.ts";

export const TTL_MS = 3_000;
const POLL_MS = 50;

interface ServerLease {
  expiresAt: number;
}

interface Entry extends ElectedLeader {
  readonly id: string;
  readonly lease: ServerLease;
}

export interface FakeOptions extends Pick<LockDriver, "localQueue">, Pick<LeaseTerms, "marginMs"> {
  /** If true, all holds share one lease, as in ZooKeeper. */
  readonly sharedSession?: boolean;
}

export interface FakeClient {
  readonly q: ClientOf<FakeBackend>;
  readonly backend: FakeBackend;
  readonly process: VirtualProcess;
}

export class FakeWorld extends MemoryWorld {
  readonly clock: Clock = this.client().store.clock;
  readonly entries: Map<string, Entry> = new Map();
  fence = 0n;
  count = 0n;

  connect(options: FakeOptions = {}): FakeClient {
    const { store, process } = this.client();
    const backend = new FakeBackend(this, store.clock, options);
    return { q: createClient(backend, undefined, store.clock, store.random), backend, process };
  }

  holder(name: string): Entry | null {
    const entry = this.entries.get(name);
    return entry !== undefined && entry.lease.expiresAt > this.clock.now() ? entry : null;
  }
}

export function sleep(clock: Clock, ms: number): Promise<void> {
  return new Promise((resolve) => clock.after(ms, resolve));
}

export class FakeBackend implements Backend {
  readonly capabilities: Capabilities = { ...storeCapabilities(TTL_MS), weightedPermits: false };
  readonly clock: Clock;
  readonly progress: ProgressMonitor;
  /** Chooses the fault, if any, to inject into each request. */
  fault: () => "loseRequest" | "loseResponse" | QuorateError | undefined = () => undefined;
  /** Returns the one-way latency. Called for each request, and again for its response. */
  delayMs: () => number = () => 1;
  requests = 0;
  closes = 0;
  readonly #world: FakeWorld;
  readonly #options: FakeOptions;
  #session: { readonly local: Lease; readonly remote: ServerLease } | null = null;

  constructor(world: FakeWorld, clock: Clock, options: FakeOptions) {
    this.#world = world;
    this.clock = clock;
    this.progress = new ProgressMonitor(clock, "the fake backend");
    this.#options = options;
  }

  async ping(): Promise<void> {
    await this.#send(() => undefined).catch((error: unknown) => {
      if (isTransient(error)) throw error;
    });
  }

  checkTtl(ttlMs: number): void {
    if (ttlMs !== TTL_MS) throw invalidArgument(`ttlMs is ${ttlMs}, but the fake backend supports only ${TTL_MS}`);
  }

  lock(name: string): LockDriver<LeaderClaim> {
    const contenders = async (): Promise<DriverContender[]> => {
      const holder = await this.#send(() => this.#world.holder(name));
      return holder === null ? [] : [{ label: holder.value, fence: holder.fence, holds: true }];
    };
    return { ...this.#options, claim: (request) => this.#claim(name, request), contenders };
  }

  semaphore(name: string): LockDriver {
    return this.lock(name);
  }

  election(name: string): ElectionDriver {
    const leader = (): Promise<ElectedLeader | null> => this.#send(() => this.#world.holder(name));
    return {
      ...this.lock(name),
      leader,
      async *watch(ctx) {
        for (;;) {
          yield await leader();
          await ctx.sleep(POLL_MS);
        }
      },
    };
  }

  counter(): CounterDriver {
    const world = this.#world;
    return {
      get: () => this.#send(() => world.count),
      add: (delta) => this.#send(() => (world.count += delta)),
      set: (value) =>
        this.#send(() => {
          const before = world.count;
          world.count = value;
          return before;
        }),
    };
  }

  rateLimiter(_name: string, { limit, windowMs }: RateLimiterOptions): RateLimiterDriver {
    let window = { endsAt: 0, taken: 0 };
    let pausedUntil = 0;
    const status = (): RateLimiterStatus => {
      const now = this.#world.clock.now();
      if (now < pausedUntil) return { remaining: 0, resetMs: pausedUntil - now, paused: true };
      const resetMs = Math.max(0, window.endsAt - now);
      return { remaining: resetMs > 0 ? limit - window.taken : limit, resetMs, paused: false };
    };
    return {
      take: (cost) =>
        this.#send(() => {
          const { remaining, resetMs } = status();
          if (cost > remaining) return resetMs;
          if (resetMs === 0) window = { endsAt: this.#world.clock.now() + windowMs, taken: 0 };
          window.taken += cost;
          return null;
        }),
      status: () => this.#send(status),
      pause: (ms) =>
        this.#send(() => void (pausedUntil = ms === 0 ? 0 : Math.max(pausedUntil, this.#world.clock.now() + ms))),
    };
  }

  async close(): Promise<void> {
    this.closes++;
    this.#session?.local.close();
  }

  #claim(name: string, { id, value, blocking, waiting }: ClaimRequest): LeaderClaim {
    const world = this.#world;
    const ifOwn = (change: (entry: Entry) => void): Promise<boolean> =>
      this.#send(() => {
        const entry = world.holder(name);
        if (entry?.id === id) change(entry);
        return entry?.id === id;
      });
    return {
      acquire: async (ctx) => {
        for (;;) {
          const { local, remote } = this.#lease();
          const fence = await this.#send(() => {
            if ((world.holder(name)?.id ?? id) !== id) return null;
            world.entries.set(name, { id, value, fence: ++world.fence, lease: remote });
            return world.fence;
          });
          if (fence !== null) return { fence, lease: local };
          if (!blocking) return null;
          waiting();
          await ctx.sleep(POLL_MS);
        }
      },
      release: async () => {
        await ifOwn(() => world.entries.delete(name));
      },
      proclaim: (next) => ifOwn((entry) => world.entries.set(name, { ...entry, value: next })),
    };
  }

  #lease(): { readonly local: Lease | LeaseTerms; readonly remote: ServerLease } {
    if (this.#session?.local.check()) return this.#session;
    const { clock } = this.#world;
    const { marginMs = 0, sharedSession = false } = this.#options;
    const remote = { expiresAt: clock.now() + TTL_MS - marginMs };
    const renew = (): Promise<boolean> =>
      this.#send(() => {
        if (remote.expiresAt <= clock.now()) return false;
        remote.expiresAt = clock.now() + TTL_MS - marginMs;
        return true;
      });
    const terms = { ttlMs: TTL_MS, sentAt: this.clock.now(), marginMs, renew };
    if (!sharedSession) return { local: terms, remote };
    this.#session = { local: new Lease(this.clock, "the session", terms, this.progress), remote };
    return this.#session;
  }

  async #send<T>(apply: () => T): Promise<T> {
    this.requests++;
    const fault = this.fault();
    await sleep(this.#world.clock, this.delayMs());
    const result = fault === undefined || fault === "loseResponse" ? apply() : undefined;
    await sleep(this.clock, this.delayMs());
    if (fault === "loseResponse") throw outcomeUnknown("the request", undefined);
    if (fault !== undefined) throw typeof fault === "string" ? unavailable("connection reset") : fault;
    return result as T;
  }
}

/** Returns the given values in order, and then `rest` forever. */
export function script<const T>(values: T[], rest: T): () => T {
  return () => values.shift() ?? rest;
}
