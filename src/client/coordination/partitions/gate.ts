/** Admits the callbacks of `Partitions.run` to one owned partition, and lets a handover wait for those that are running. */
import type { Scheduled } from "../../../environment.ts";
import { assert, type QuorateError } from "../../../errors.ts";
import { OperationContext } from "../../context/operation-context.ts";
import { canGuard } from "../../session/holder-callbacks.ts";
import { Lifetime } from "../../session/lifetime.ts";
import { holderCallbacksOf } from "../../session/shared-session.ts";
import type { Lock } from "../mutex.ts";

/** A partition that this process owns, as the handler of `Partitions.own` and the callbacks of `Partitions.run` receive it. */
export interface OwnedPartition {
  /** From 0 to `count - 1`. */
  readonly partition: number;
  /** The partition's lock, for `{ lock: hold }` and `hold.fence`. `own()` releases it. */
  readonly hold: Lock;
  /** Aborted when the handler must stop, or has thrown. In a handover, `hold` stays valid until the handler has settled. */
  readonly signal: AbortSignal;
}

/** One run of a partition's handler, as `Partitions.run` finds it. */
export interface PartitionAdmission {
  readonly gate: Gate;
  readonly owned: OwnedPartition;
  /** The count with which the partition was claimed. */
  readonly count: number;
  /** Ends when no further callback may start. */
  readonly open: Lifetime;
}

/** The partitions of one name that admit callbacks in this client. */
export interface PartitionAdmissions {
  /** Adds a partition to the metrics, until the result is disposed. */
  countAsOwned(): Disposable;
  set(partition: number, admission: PartitionAdmission): void;
  delete(partition: number, admission: PartitionAdmission): void;
}

/** Lasts as long as one hold, and is open while the handler's current run serves. */
export class Gate {
  readonly #admissions: PartitionAdmissions;
  readonly #count: number;
  readonly #hold: Lock;
  #admission: PartitionAdmission | null = null;
  #running = 0;
  #idle: PromiseWithResolvers<void> | null = null;

  constructor(admissions: PartitionAdmissions, count: number, hold: Lock) {
    this.#admissions = admissions;
    this.#count = count;
    this.#hold = hold;
  }

  get isIdle(): boolean {
    return this.#running === 0;
  }

  open(owned: OwnedPartition): void {
    assert(this.#admission === null, "two runs of a partition's handler must not admit callbacks at once");
    this.#admission = { gate: this, owned, count: this.#count, open: new Lifetime() };
    this.#admissions.set(owned.partition, this.#admission);
  }

  /** Refuses the calls that wait, and all later ones. Idempotent. */
  close(reason: QuorateError): void {
    const admission = this.#admission;
    if (admission === null) return;
    this.#admission = null;
    this.#admissions.delete(admission.owned.partition, admission);
    admission.open.end(reason);
  }

  async track<T>(work: () => T): Promise<Awaited<T>> {
    this.#running += 1;
    try {
      return await work();
    } finally {
      if (--this.#running === 0) {
        this.#idle?.resolve();
        this.#idle = null;
      }
    }
  }

  /** Resolves when no callback is running. */
  whenIdle(): Promise<void> {
    return this.isIdle ? Promise.resolve() : (this.#idle ??= Promise.withResolvers()).promise;
  }

  /**
   * Waits for the running callbacks, for at most `timeoutMs`, and only while their writes can succeed. A closing client
   * gives them half of its grace period, and leaves the rest for the handler's save. Never rejects.
   */
  async drain(timeoutMs: number): Promise<void> {
    const hold = this.#hold;
    const { clock } = hold.session.store;
    const client = holderCallbacksOf(hold.session);
    using draining = new OperationContext(clock, { timeoutMs }, hold.session);
    const stopIfLost = (): void => {
      if (!canGuard(hold)) draining.cancel(hold.signal.reason as QuorateError);
    };
    hold.signal.addEventListener("abort", stopIfLost);
    let closing: Scheduled | undefined;
    const unsubscribe = client?.open.onEnd((reason) => {
      closing = clock.after(client.graceMs / 2, () => draining.cancel(reason));
    });
    await draining.raceKeepingAlive(this.whenIdle()).catch(() => undefined);
    hold.signal.removeEventListener("abort", stopIfLost);
    unsubscribe?.();
    closing?.cancel();
  }
}
