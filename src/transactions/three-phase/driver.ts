/**
 * Drives one run of the three-phase machine, for a coordinator or for recovery. Requests are sent independently, so a
 * participant that hangs delays only its own replies.
 */

import { Backoff } from "../../client/connection/backoff.ts";
import type { Scheduled } from "../../environment.ts";
import { currentTrace } from "../../shared/tracing/context.ts";
import { abandon, type Reply, type Request, type Run, receive, retry } from "../protocol/three-phase/run.ts";
import type { Ports } from "./calls.ts";

export interface DriverOptions {
  send(request: Request): Promise<Reply>;
  /** Whether to retry until stopped. Otherwise the run ends when all its pending requests have failed. */
  readonly persistent: boolean;
  /** Checks each new state before it takes effect. Returning false stops the run in its previous state. */
  permits(next: Run): boolean;
}

const RETRY_MS = 50;
const MAX_RETRY_MS = 2_000;
/** The maximum number of rounds that a non-persistent run may lose to other processes before it stops. */
const MAX_LOST_ROUNDS = 8;

export class Driver {
  /** The last error of each participant that failed. */
  readonly failures: Map<string, unknown> = new Map();
  readonly #ports: Ports;
  readonly #options: DriverOptions;
  readonly #decided = Promise.withResolvers<void>();
  readonly #applied = Promise.withResolvers<void>();
  readonly #ended = Promise.withResolvers<void>();
  readonly #failed = new Set<Request>();
  readonly #timers = new Set<Scheduled>();
  readonly #elections: Backoff;
  #run: Run;
  #lostRounds = 0;
  #stopped = false;

  constructor(ports: Ports, run: Run, options: DriverOptions) {
    this.#ports = ports;
    this.#run = run;
    this.#options = options;
    this.#elections = this.#backoff();
  }

  get run(): Run {
    return this.#run;
  }

  /** Resolves when the outcome is known, or the run has ended. */
  get decided(): Promise<void> {
    return this.#decided.promise;
  }

  /** Resolves when every branch has finished, or the run has ended. */
  get applied(): Promise<void> {
    return this.#applied.promise;
  }

  get ended(): Promise<void> {
    return this.#ended.promise;
  }

  start(): void {
    for (const request of this.#run.pending) void this.#send(request);
  }

  /** Aborts the transaction if it is still voting. */
  abandon(): void {
    this.#advance(abandon(this.#run));
  }

  /** Stops the run. This is always safe, because recovery finishes the remaining work. */
  stop(): void {
    this.#stopped = true;
    for (const timer of this.#timers) timer.cancel();
    this.#decided.resolve();
    this.#applied.resolve();
    this.#ended.resolve();
  }

  stopAfter(ms: number): void {
    this.#after(ms, () => this.stop());
  }

  #advance(next: Run): void {
    const before = this.#run;
    if (this.#stopped || next === before) return;
    if (!this.#options.permits(next)) return this.stop();
    this.#run = next;
    if (next.outcome !== null) this.#decided.resolve();
    if (next.phase === "deleting") this.#applied.resolve();
    if (next.phase === "preempted") return this.#electAgain();
    for (const request of next.pending) if (!before.pending.includes(request)) void this.#send(request);
    this.#stopIfIdle();
  }

  #electAgain(): void {
    this.#lostRounds += 1;
    if (!this.#options.persistent && this.#lostRounds > MAX_LOST_ROUNDS) this.stop();
    else this.#after(this.#elections.next(), () => this.#advance(retry(this.#run)));
  }

  async #send(request: Request, backoff?: Backoff): Promise<void> {
    if (!this.#isPending(request)) return;
    let reply: Reply;
    try {
      reply = await this.#options.send(request);
    } catch (error) {
      return this.#onFailure(request, error, backoff ?? this.#backoff());
    }
    this.#advance(receive(this.#run, request, reply));
  }

  #onFailure(request: Request, error: unknown, backoff: Backoff): void {
    if (!this.#isPending(request)) return;
    this.failures.set(request.to, error);
    if (this.#run.phase === "voting") return this.abandon();
    if (this.#options.persistent) return this.#after(backoff.next(), () => void this.#send(request, backoff));
    this.#failed.add(request);
    this.#stopIfIdle();
  }

  #isPending(request: Request): boolean {
    return !this.#stopped && this.#run.pending.includes(request);
  }

  #stopIfIdle(): void {
    if (this.#run.pending.every((request) => this.#failed.has(request))) this.stop();
  }

  #after(ms: number, action: () => void): void {
    if (this.#stopped) return;
    const inTrace = currentTrace();
    const timer = this.#ports.clock.after(ms, () => {
      this.#timers.delete(timer);
      inTrace(action);
    });
    this.#timers.add(timer);
  }

  #backoff(): Backoff {
    return new Backoff(this.#ports.random, RETRY_MS, MAX_RETRY_MS);
  }
}
