/** One life of a program as the uses of recipes see it: its library, its chance, its patience, and where to write down. */

import type { Quorate } from "../../../client/api/quorate.ts";
import type { CallOptions } from "../../../client/connection/store.ts";
import type { SeededRandom } from "../../../server/consensus/random.ts";
import type { ClientIncarnation } from "../client-processes/client-process.ts";
import type { RecipePlan } from "../plan/recipe-plan.ts";
import type { TransactionRecorder } from "../transactions/recorder.ts";
import type { SimDatabase } from "../transactions/sim-database.ts";
import type { WorkRecorder } from "../work/recorder.ts";
import type { RecipeRecorder } from "./recorder.ts";

/** What all users of a run share. */
export interface SharedContext {
  readonly plan: RecipePlan;
  readonly recorder: RecipeRecorder;
  readonly work: WorkRecorder;
  readonly transactions: TransactionRecorder;
  readonly databases: readonly SimDatabase[];
  /** Called whenever a program is about to send a vault an update of a three-phase record. */
  readonly recordListeners: ReadonlySet<() => void>;
  /** The faults are over: nobody gives up any more. */
  readonly faultsEnded: boolean;
  /** Counts uses of something that is used up. */
  nextNumber(counter: string): number;
  /** Runs something outside of all programs. */
  later(delayMs: number, run: () => void): void;
  /** A program was told what it should not have been told. */
  reportUnexpected(incarnation: ClientIncarnation, description: string, error: unknown): void;
}

/** A wait that is limited whatever happens, ms: where it may be for something that does not come. */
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

  /** Aborted when the run is over. */
  get stopping(): AbortSignal {
    return this.#stop.signal;
  }

  stop(): void {
    this.#stop.abort();
  }

  /** The name of one of the resources of a kind. */
  name(kind: string): string {
    return `${kind}${this.random.below(this.shared.plan.names)}`;
  }

  /** An object that a program makes once and keeps. */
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

  /** Some wait for as long as it takes, some give up. */
  callOptions(): CallOptions {
    const { faultsEnded, plan } = this.shared;
    const limit =
      faultsEnded || !this.random.chance(plan.impatience) ? {} : { timeoutMs: this.random.between(1, MAX_TIMEOUT_MS) };
    return { signal: this.stopping, ...limit };
  }

  /** Nobody waits for ever. */
  callOptionsWithTimeout(): CallOptions {
    return { signal: this.stopping, timeoutMs: this.random.between(1, MAX_TIMEOUT_MS) };
  }
}

/** Something that a program does with a recipe, once. */
export type Operation = (ctx: ClientContext) => Promise<void>;

/** What a program does beside, all its life. */
export type BackgroundJob = (ctx: ClientContext) => Promise<void>;
