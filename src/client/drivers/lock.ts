import { assert, type LockHolder } from "../../errors.ts";
import { checkOptions, type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import type { CallOptions } from "../connection/store.ts";
import type { OperationContext } from "../context/operation-context.ts";
import { whileHeld } from "../coordination/hold.ts";
import { startAcquisition } from "../coordination/hold-state.ts";
import type { DistributedLockOptions, HeldLock } from "../coordination/interfaces.ts";
import { monitorOwnHolds, withPermits } from "../coordination/own-holds.ts";
import { Reentry } from "../coordination/reentry.ts";
import type { AcquireOptions } from "../coordination/semaphore.ts";
import { type TimedLock, timeLockWait } from "../telemetry/lock-wait.ts";
import { contend, type Demand, type Granted } from "./acquisition.ts";
import type { LockDriver } from "./driver.ts";
import { BackendHold } from "./hold.ts";
import { nameHolder } from "./name-holder.ts";
import { Activity } from "./policy/failure-policy.ts";
import { bounded, type Runtime } from "./runtime.ts";

export interface LockSettings extends Omit<DistributedLockOptions, "ttlMs"> {
  readonly ttlMs: number | undefined;
  readonly kind: "lock" | "readWriteLock" | "semaphore";
  readonly name: string;
  readonly description: string;
  /** A semaphore's number of permits. */
  readonly limit?: number;
  /** The options of `acquire`. */
  readonly spec: Spec<CallOptions>;
}

/** A lock, a semaphore or one side of a read-write lock, built on a backend's driver. */
export class BackendLock {
  readonly name: string;
  readonly #timed: TimedLock;
  readonly #runtime: Runtime;
  readonly #driver: LockDriver;
  readonly #settings: LockSettings;
  readonly #reentry: Reentry<Granted> | null = null;

  constructor(runtime: Runtime, driver: LockDriver, settings: LockSettings) {
    this.name = settings.name;
    this.#runtime = runtime;
    this.#timed = {
      clock: runtime.clock,
      backend: runtime.backend.capabilities.backend,
      kind: settings.kind,
      name: settings.name,
    };
    this.#driver = driver;
    this.#settings = settings;
    if (settings.reentrant === true) {
      this.#reentry = new Reentry(
        ({ acquisition }) => acquisition.check(),
        ({ acquisition }) => acquisition.release(),
      );
    }
  }

  async acquire(given?: AcquireOptions): Promise<HeldLock> {
    const options = this.#checked("acquire", given);
    const assign = startAcquisition(options, this.#settings.kind);
    return assign(await this.#acquire(options));
  }

  async tryAcquire(given?: AcquireOptions): Promise<HeldLock | null> {
    const options = this.#checked("tryAcquire", given);
    const assign = startAcquisition(options, this.#settings.kind);
    const hold = await this.#runtime.call(this.#settings.description, bounded(options), (ctx) =>
      this.#try(this.#demand(options, false), ctx),
    );
    return assign(hold);
  }

  async run<T>(use: (lock: HeldLock) => Promise<T>, options?: AcquireOptions): Promise<T> {
    is.callback(use, `${this.#settings.kind}.run`, "use");
    options = this.#checked("run", options);
    const assign = startAcquisition(options, this.#settings.kind);
    return await whileHeld(assign(await this.#acquire(options)), use);
  }

  #checked(method: string, options: CallOptions | undefined): AcquireOptions {
    return checkOptions(`${this.#settings.kind}.${method}`, options, this.#settings.spec);
  }

  #acquire(options: AcquireOptions): Promise<BackendHold> {
    const runtime = this.#runtime;
    const acquiring = runtime.call(this.#settings.description, options, async (ctx) => {
      const demand = this.#demand(options, options.timeoutMs !== 0);
      const activity = new Activity(runtime.progress, demand.description, "call");
      const since = runtime.clock.now();
      try {
        if (!demand.blocking) return orTimeout(await this.#try(demand, ctx, activity), ctx);
        const get = async (): Promise<Granted> =>
          orTimeout(await contend(runtime, this.#driver, demand, ctx, activity), ctx);
        if (this.#reentry === null) return withPermits(new BackendHold(runtime, await get()), demand.permits);
        const { resource: acquisition, drop } = await this.#reentry.enter(ctx, get);
        return new BackendHold(runtime, acquisition, drop);
      } catch (error) {
        throw await nameHolder(runtime, error, { demand, activity, since, readHolder: (read) => this.#holder(read) });
      }
    });
    const { description, limit = 1 } = this.#settings;
    const permits = { wanted: options.permits ?? 1, limit };
    return timeLockWait(this.#timed, monitorOwnHolds(runtime.clock, description, acquiring, permits));
  }

  async #try(demand: Demand, ctx: OperationContext, activity?: Activity): Promise<BackendHold | null> {
    const get = (): Promise<Granted | null> => contend(this.#runtime, this.#driver, demand, ctx, activity);
    if (this.#reentry === null) {
      const granted = await get();
      return granted === null ? null : withPermits(new BackendHold(this.#runtime, granted), demand.permits);
    }
    const entry = await this.#reentry.tryEnter(get);
    return entry === null ? null : new BackendHold(this.#runtime, entry.resource, entry.drop);
  }

  #demand({ permits = 1 }: AcquireOptions, blocking: boolean): Demand {
    const { description, label = "", ttlMs } = this.#settings;
    return { description, value: label, permits, blocking, ttlMs };
  }

  async #holder(ctx: OperationContext): Promise<LockHolder | null> {
    if (this.#driver.holder !== undefined) return await this.#driver.holder(ctx);
    return (await this.#driver.contenders(ctx)).find(({ holds }) => holds) ?? null;
  }
}

/** @throws QuorateError `TIMEOUT` if a call with `timeoutMs: 0` found the resource taken */
export function orTimeout<T>(result: T | null, ctx: OperationContext): T {
  if (result === null) ctx.beforeBlocking();
  assert(result !== null, "a driver returned null for a blocking claim");
  return result;
}
