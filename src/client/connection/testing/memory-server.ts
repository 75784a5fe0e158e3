/**
 * The server shared by a test's `MemoryStore`s: one keyspace with leases and watches, without consensus or a network.
 * Commands are applied in order of arrival, and leases expire punctually according to `clock`.
 */
import type { Clock, Scheduled } from "../../../environment.ts";
import { type Command, encodeCommand } from "../../../server/state-machine/command.ts";
import { type CommandResult, Keyspace } from "../../../server/state-machine/keyspace.ts";
import { Lessor } from "../../../server/state-machine/lessor.ts";
import { WatchHub } from "../../../server/state-machine/watch-hub.ts";
import type { LeaseId, ResponseHeader } from "../../../shared/wire/kv.ts";

export type SuccessfulResult = Exclude<CommandResult, { type: "error" }>;

/** The batch size for sending past events to lagging watches. */
const CATCH_UP_BATCH_SIZE = 1_000;
/** The maximum number of leases that expire in one batch. */
const MAX_EXPIRIES = 1_000;

export class MemoryServer {
  /** The reference clock, which determines lease expiry and message latency. */
  readonly clock: Clock;
  readonly keyspace: Keyspace = new Keyspace();
  readonly hub: WatchHub = new WatchHub(this.keyspace);
  /** Lease checkpoints are disabled, because no other leader ever takes over and needs the remaining TTLs. */
  readonly #lessor = new Lessor({ checkpointIntervalMs: Number.POSITIVE_INFINITY });
  #expiry: Scheduled | null = null;

  constructor(clock: Clock) {
    this.clock = clock;
    this.#lessor.promote(clock.now(), []);
  }

  get header(): ResponseHeader {
    return { clusterId: 1n, memberId: 1n, revision: this.keyspace.revision, raftTerm: 1 };
  }

  /**
   * Applies a command.
   * @throws QuorateError the error that a member would return, in which case nothing has changed
   */
  execute(command: Command): SuccessfulResult {
    if (command.type === "compact") this.hub.publish();
    const result = this.keyspace.apply(encodeCommand(command));
    if (result.type === "error") throw result.error;
    if (result.type === "leaseGrant") this.#lessor.granted(result.id, result.ttl, this.clock.now());
    if (command.type === "leaseRevoke") this.#lessor.revoked(command.id);
    if (command.type === "compact") this.hub.compacted();
    this.hub.publish();
    this.#scheduleExpiry();
    return result;
  }

  /** Renews a lease and returns its TTL in seconds, or 0 if the lease does not exist. */
  renew(id: LeaseId): number {
    const ttl = this.#lessor.renew(id, this.clock.now()) ?? 0;
    this.#scheduleExpiry();
    return ttl;
  }

  /** Returns the remaining TTL of a lease in whole seconds, or -1 if the lease does not exist. */
  secondsLeft(id: LeaseId): number {
    return this.#lessor.remaining(id, this.clock.now()) ?? -1;
  }

  /** Sends past events to the watches that started at an earlier revision. */
  catchUp(): void {
    while (this.hub.catchUp(CATCH_UP_BATCH_SIZE));
  }

  /** Fault injection: ends a lease early, as if an operator had revoked it. */
  expire(id: LeaseId): void {
    this.execute({ type: "leaseRevoke", id });
  }

  /** Fault injection: discards the history before `revision`, which defaults to the current revision. */
  compact(revision: number = this.keyspace.revision): void {
    this.execute({ type: "compact", revision });
  }

  #scheduleExpiry(): void {
    this.#expiry?.cancel();
    const next = this.#lessor.nextDeadline;
    this.#expiry = next === null ? null : this.clock.after(next - this.clock.now(), () => this.#expireDue());
  }

  #expireDue(): void {
    for (const id of this.#lessor.expired(this.clock.now(), MAX_EXPIRIES)) this.expire(id);
    this.#scheduleExpiry();
  }
}
