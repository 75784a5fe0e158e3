/** Finds the three-phase transactions that need recovery, once or at intervals. */

import { outsideHoldScope } from "../../client/context/hold-scope.ts";
import { type EndSignal, OperationContext } from "../../client/context/operation-context.ts";
import type { Scheduled } from "../../environment.ts";
import { MAX_DEFERRAL_MS } from "../../shared/arguments/times.ts";
import { forEachConcurrently, type Recovered } from "../coordinator/recovery.ts";
import type { TransactionName } from "../participant.ts";
import type { Outcome } from "../protocol/machine.ts";
import { decodeRecord, RECORD_RETENTION_MS } from "../protocol/three-phase/record.ts";
import { RecoveryFailures } from "../recovery-failures.ts";
import { Directory, type RecoveryContext } from "./directory.ts";
import { recordsOf } from "./records.ts";
import { Termination } from "./termination.ts";

export const DEFAULT_SWEEP_MS = 10_000;
export const DEFAULT_TAKEOVER_MS = 5_000;
/** Interval between background searches for expired records. */
const EXPIRY_INTERVAL_MS = 600_000;

export interface Schedule {
  readonly sweepMs: number;
  readonly takeoverMs: number;
  /** Whether the timer keeps the process alive. */
  readonly held: boolean;
  readonly onError?: ((error: unknown) => void) | undefined;
}

export interface SweepResult extends Recovered {
  /** The errors of participants that could not list their branches. */
  readonly listErrors: readonly unknown[];
}

export class Sweeper {
  readonly #context: RecoveryContext;
  readonly #lifetime: EndSignal;
  readonly #failures: RecoveryFailures;
  /** The time at which a background pass first saw each transaction that is in doubt. */
  #firstSeen = new Map<TransactionName, number>();
  #timer: Scheduled | null = null;
  #nextExpiryAt = 0;

  constructor(context: RecoveryContext, lifetime: EndSignal) {
    this.#context = context;
    this.#lifetime = lifetime;
    this.#failures = new RecoveryFailures(context.clock, "three-phase");
  }

  start(schedule: Schedule): void {
    if (this.#timer !== null) return;
    this.#nextExpiryAt = this.#context.clock.now() + EXPIRY_INTERVAL_MS;
    this.#schedulePass(0, schedule);
    this.#lifetime.onEnd(() => this.#timer?.cancel());
  }

  /**
   * Recovers the transactions in doubt now, except those that this process is still coordinating, and deletes expired
   * records. Never rejects.
   */
  pass(ctx: OperationContext): Promise<SweepResult> {
    return this.#pass(ctx, () => true, true);
  }

  #schedulePass(delayMs: number, schedule: Schedule): void {
    this.#timer = this.#context.clock.after(delayMs, () => void this.#backgroundPass(schedule), schedule.held);
  }

  async #backgroundPass(schedule: Schedule): Promise<void> {
    const { clock } = this.#context;
    using ctx = new OperationContext(clock, {}, this.#lifetime);
    const seen = new Map<TransactionName, number>();
    let nextDueAt = Number.POSITIVE_INFINITY;
    const isDue = (name: TransactionName): boolean => {
      const since = this.#firstSeen.get(name) ?? seen.get(name) ?? clock.now();
      seen.set(name, since);
      if (clock.now() >= since + schedule.takeoverMs) return true;
      // This process has stopped coordinating the transaction, so there is no coordinator to wait for. One sighting is
      // not enough, because the branch may have finished since it was listed.
      if (this.#firstSeen.has(name) && this.#context.isOwn?.(name) === true) return true;
      nextDueAt = Math.min(nextDueAt, since + schedule.takeoverMs);
      return false;
    };
    const expire = clock.now() >= this.#nextExpiryAt;
    if (expire) this.#nextExpiryAt = clock.now() + EXPIRY_INTERVAL_MS;
    const { errors, listErrors } = await this.#pass(ctx, isDue, expire);
    if (ctx.isDone) return;
    this.#firstSeen = seen;
    if (schedule.onError === undefined) this.#failures.onPass([...errors, ...listErrors]);
    this.#schedulePass(Math.min(schedule.sweepMs, Math.max(1, nextDueAt - clock.now())), schedule);
    if (seen.size + errors.length + listErrors.length === 0) {
      this.#timer?.deferrable?.({ unchangedMs: 0, withinMs: MAX_DEFERRAL_MS });
    }
    for (const error of [...listErrors, ...errors]) {
      // A failing listener must not end the process that others rely on for recovery.
      (async () => outsideHoldScope(() => schedule.onError?.(error)))().catch(() => undefined);
    }
  }

  async #pass(ctx: OperationContext, isDue: (name: TransactionName) => boolean, expire: boolean): Promise<SweepResult> {
    const directory = new Directory(this.#context, ctx);
    const runs: Termination[] = [];
    const latest = new Map<TransactionName, Termination>();
    const inDoubt = new Set<TransactionName>();
    const listErrors: unknown[] = [];
    const recoverBranch = async (name: TransactionName, foundAt: string): Promise<void> => {
      inDoubt.add(name);
      if (this.#context.isInFlight?.(name) === true || !isDue(name)) return;
      for (let earlier: Termination | undefined; earlier !== latest.get(name);) {
        earlier = latest.get(name);
        await earlier?.decided;
        if (earlier?.covers(foundAt) === true) return;
      }
      const run = new Termination(directory, name, { foundAt });
      latest.set(name, run);
      runs.push(run);
      // Wait only for the decision. Waiting for the end would let one unresponsive participant delay the other
      // transactions.
      await run.decided;
    };
    await Promise.all(
      directory.names.map((at) =>
        directory.inDoubt(at).then(
          (names) => forEachConcurrently(names, (name) => recoverBranch(name, at)),
          (error: unknown) => void listErrors.push(error),
        ),
      ),
    );
    await Promise.all(runs.map(({ ended }) => ended));
    if (expire) await this.#deleteExpired(directory, inDoubt);
    const count = (outcome: Outcome): number =>
      runs.reduce((sum, run) => sum + (run.outcome === outcome ? run.finished.length : 0), 0);
    const errors = [...new Set(runs.flatMap((run) => run.errors))];
    return { slots: 0, committed: count("committed"), aborted: count("aborted"), errors, listErrors };
  }

  /**
   * Deletes expired records. Failures are ignored, because the records hold no locks and a later pass finds them again.
   */
  async #deleteExpired(directory: Directory, inDoubt: ReadonlySet<TransactionName>): Promise<void> {
    const cutoff = this.#context.clock.wallClock() - RECORD_RETENTION_MS;
    const expired = new Map<TransactionName, string>();
    await Promise.allSettled(
      directory.names.map(async (at) => {
        const names = await directory.find(at, async (participant, call) =>
          [...(await recordsOf(participant).list(call))]
            .filter(([name, text]) => !inDoubt.has(name) && (decodeRecord(text)?.createdAt ?? cutoff) < cutoff)
            .map(([name]) => name),
        );
        for (const name of names) expired.set(name, at);
      }),
    );
    await forEachConcurrently(
      [...expired],
      ([name, foundAt]) => new Termination(directory, name, { foundAt, expired: true }).ended,
    );
  }
}
