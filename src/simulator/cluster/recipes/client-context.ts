/**
 * The context in which one incarnation of a client runs workload operations: its `Quorate` instance, PRNG, timeouts and
 * recorders.
 */

import type { Quorate } from "../../../api/quorate.ts";
import type { CallOptions } from "../../../client/connection/store.ts";
import type { SeededRandom } from "../../../server/consensus/random.ts";
import type { ClientIncarnation } from "../client-processes/client-process.ts";
import type { EntityHistory } from "../entities/history.ts";
import type { RecipePlan } from "../plan/recipe-plan.ts";
import type { StepsHistory } from "../steps/history.ts";
import type { TransactionRecorder } from "../transactions/recorder.ts";
import type { SimDatabase } from "../transactions/sim-database.ts";
import type { WorkRecorder } from "../work/recorder.ts";
import type { RecipeRecorder } from "./recorder.ts";

/** The state shared by all clients of a run. */
export interface SharedContext {
  readonly plan: RecipePlan;
  readonly recorder: RecipeRecorder;
  readonly work: WorkRecorder;
  readonly steps: StepsHistory;
  readonly entities: EntityHistory;
  readonly transactions: TransactionRecorder;
  readonly databases: readonly SimDatabase[];
  /** Called whenever a client is about to send a database an update of a three-phase record. */
  readonly recordListeners: ReadonlySet<() => void>;
  /** True once the fault phase has ended. Clients then stop injecting failures, and `callOptions` sets no timeout. */
  readonly faultsEnded: boolean;
  /** Returns the next value of the named counter, starting at 0. Used to name single-use resources. */
  nextNumber(counter: string): number;
  /** Runs a callback after a delay, outside any client process. */
  later(delayMs: number, run: () => void): void;
  /** Fails the run because a client received an error that the API does not allow. */
  reportUnexpected(incarnation: ClientIncarnation, description: string, error: unknown): void;
}

/** The upper bound of the random timeouts, in ms. */
const MAX_TIMEOUT_MS = 3_000;

export class ClientContext {
  readonly incarnation: ClientIncarnation;
  readonly random: SeededRandom;
  readonly shared: SharedContext;
  readonly #stop = new AbortController();
  readonly #cache = new Map<string, object>();

  constructor(incarnation: ClientIncarnation, random: SeededRandom, shared: SharedContext) {
    this.incarnation = incarnation;
    this.random = random;
    this.shared = shared;
  }

  get quorate(): Quorate {
    return this.incarnation.quorate;
  }

  get recorder(): RecipeRecorder {
    return this.shared.recorder;
  }

  /** Aborted when the workload stops. */
  get stopping(): AbortSignal {
    return this.#stop.signal;
  }

  stop(): void {
    this.#stop.abort();
  }

  /** Returns the name of a random resource of this kind. */
  name(kind: string): string {
    return `${kind}${this.random.below(this.shared.plan.names)}`;
  }

  /** Returns the object cached under `name` for this incarnation, creating it on first use. */
  cached<T extends object>(name: string, make: () => T): T {
    const existing = this.#cache.get(name) as T | undefined;
    if (existing !== undefined) return existing;
    const created = make();
    this.#cache.set(name, created);
    return created;
  }

  sleep(maxMs: number): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.incarnation.clock.after(this.random.between(1, Math.max(2, maxMs)), resolve);
    return promise;
  }

  /**
   * Returns call options that have a random timeout with probability `plan.impatience`, and none after the fault phase.
   */
  callOptions(): CallOptions {
    const { faultsEnded, plan } = this.shared;
    const limit =
      faultsEnded || !this.random.bernoulli(plan.impatience)
        ? {}
        : { timeoutMs: this.random.between(1, MAX_TIMEOUT_MS) };
    return { signal: this.stopping, ...limit };
  }

  /** Returns call options that always have a random timeout, for waits that might otherwise never end. */
  callOptionsWithTimeout(): CallOptions {
    return { signal: this.stopping, timeoutMs: this.random.between(1, MAX_TIMEOUT_MS) };
  }
}

/** One iteration of a workload operation. */
export type Operation = (ctx: ClientContext) => Promise<void>;

/** A background activity that runs for as long as the client's incarnation. */
export type BackgroundJob = (ctx: ClientContext) => Promise<void>;
