/** What all definitions of one name share in a client, so that an application can define a type in each request. */
import type { Store } from "../../client/connection/store.ts";
import { OperationContext } from "../../client/context/operation-context.ts";
import { OrderedIds } from "../../client/kv/ordered-ids.ts";
import type { SessionSource } from "../../client/session/session.ts";
import { SharedTable } from "../../client/session/shared-state.ts";
import { TtlLeases } from "../../client/session/ttl-leases.ts";
import { sharedBatcher, type TxnBatcher } from "../../client/session/txn-batcher.ts";
import { EntityTelemetry } from "../../client/telemetry/entity-calls.ts";
import type { LeaseId } from "../../shared/wire/kv.ts";
import { StoredSettings } from "../../work/queue/store/stored-settings.ts";
import { EntityKeys } from "./keys.ts";
import type { RecordFeeds } from "./record-feed.ts";
import { SharedReads } from "./shared-reads.ts";

/** Limits a request that no single caller owns. Its user repeats it while any caller waits. */
export const STEP_TIMEOUT_MS = 5_000;
const MAX_LEASE_MARGIN_MS = 60_000;

export class EntityTypeState {
  readonly name: string;
  readonly store: Store;
  readonly writers: SessionSource;
  readonly keys: EntityKeys;
  readonly reads: SharedReads;
  readonly feeds: RecordFeeds = new Map();
  readonly telemetry: EntityTelemetry;
  /** The mark and the secrets of an encrypted type. */
  readonly settings: StoredSettings;
  /** Orders the messages that its entities send. */
  readonly stamps: OrderedIds;
  /** When this client next looks for call IDs to delete, for each task type, by the monotonic clock. */
  readonly nextSweeps: Map<string, number> = new Map();
  readonly #leases = new SharedTable<TtlLeases>();

  /** @throws QuorateError `INVALID_ARGUMENT` */
  constructor(writers: SessionSource, name: string) {
    this.name = name;
    this.store = writers.store;
    this.writers = writers;
    this.keys = new EntityKeys(name);
    this.stamps = new OrderedIds(this.store);
    this.reads = new SharedReads(this.store, this.keys);
    this.telemetry = new EntityTelemetry(this.store.clock, name);
    this.settings = new StoredSettings(this.store, { prefix: this.keys.prefix, format: this.keys.format });
  }

  async batcher(): Promise<TxnBatcher> {
    return sharedBatcher(this.store, await this.writers.current(), this.keys.writers);
  }

  /** Returns a lease that lasts for at least `keepMs`. */
  async lease(keepMs: number, keys = 1): Promise<LeaseId> {
    const leases = this.#leasesFor(keepMs);
    const ready = keys === 1 ? leases.tryLease() : null;
    if (ready !== null) return ready;
    using ctx = new OperationContext(this.store.clock, { timeoutMs: STEP_TIMEOUT_MS });
    return await leases.lease(ctx, keys);
  }

  /** Call it if a lease for `keepMs` has ended early. */
  retireLease(keepMs: number): void {
    this.#leasesFor(keepMs).retire();
  }

  #leasesFor(keepMs: number): TtlLeases {
    const marginMs = Math.min(Math.max(keepMs, STEP_TIMEOUT_MS), MAX_LEASE_MARGIN_MS);
    return this.#leases.get(`${keepMs}`, () => new TtlLeases(this.store, keepMs, marginMs));
  }
}
