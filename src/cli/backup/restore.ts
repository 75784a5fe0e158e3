/** Writes saved keys into a cluster through the etcd API, in transactions within the default limits. */

import type { Store } from "../../client/connection/store.ts";
import { hasCode } from "../../client/context/operation-context.ts";
import { TransferSize } from "../../client/drivers/transfer-size.ts";
import { deleteOp, deletePrefixOp, isAbsent, putOp, putRequest, rangeRequest } from "../../client/kv/requests.ts";
import type { Clock } from "../../environment.ts";
import { textOf } from "../../shared/wire/byte-string.ts";
import type { LeaseId, RequestOp } from "../../shared/wire/kv.ts";
import { taskTypeOf } from "../../work/backup.ts";
import { callError, oneLine } from "../failure.ts";
import { DebounceMarkers } from "./debounce-markers.ts";
import { formatCount, type SavedKey } from "./format.ts";
import {
  counterPartsOf,
  countsByVersion,
  isBlockIdCounter,
  isRegistration,
  leasesOf,
  valueWithLeases,
  waitQueueOf,
} from "./key-layouts.ts";
import { LatestTasks } from "./latest-tasks.ts";

/** Transaction limits, below the members' defaults of 128 operations and 1.5 MiB. An even count keeps pairs together. */
const MAX_TXN_KEYS = 100;
const MAX_TXN_BYTES = 1 << 20;
/** How long a batch should take: well within the default `--command-timeout`. */
const BATCH_MS = 1_500;

export interface RestoreOptions {
  /**
   * Whether to overwrite existing keys. If false, an existing key aborts the restore, because a running client has
   * written a newer value.
   */
  readonly overwrite: boolean;
  /** The remaining TTL in seconds, by saved lease ID. */
  readonly leases: ReadonlyMap<LeaseId, number>;
}

export interface RestoreResult {
  readonly keys: number;
  /**
   * The number of leased keys that were skipped because they expired, already exist, or register a service instance.
   */
  readonly skipped: number;
  readonly hasBlockIds: boolean;
  /** Set if only this many of the latest finished tasks of some type and state have kept their order. */
  readonly orderedTasks?: number;
}

export async function restore(
  store: Store,
  saved: AsyncIterable<SavedKey>,
  options: RestoreOptions,
): Promise<RestoreResult> {
  const writer = new KeyWriter(store, options);
  const waiters: SavedKey[] = [];
  const markers = new DebounceMarkers();
  const latest = new LatestTasks();
  let total = 0;
  let hasBlockIds = false;
  const inWriteOrder = async function* (): AsyncGenerator<SavedKey | null, void, undefined> {
    let lastType: string | null = null;
    for await (const savedKey of saved) {
      total++;
      hasBlockIds ||= isBlockIdCounter(savedKey);
      const type = taskTypeOf(savedKey);
      if (type !== lastType && latest.isFull) yield* separated(latest.takeRounds());
      lastType = type;
      if (isRegistration(savedKey)) continue;
      if (markers.hold(savedKey)) await writePairs(writer, markers.takePairs(MAX_TXN_KEYS));
      else if (waitQueueOf(savedKey) !== null) waiters.push(savedKey);
      else for (const due of latest.exchange(savedKey)) yield due;
    }
    yield* separated(latest.takeRounds());
  };
  try {
    for await (const batch of pacedBatches(inWriteOrder(), store.clock)) await writer.write(batch);
    await writePairs(writer, markers.keys());
    for await (const batch of pacedBatches(separated(rounds(waiters)), store.clock)) await writer.write(batch);
  } catch (error) {
    if (hasCode(error, "CALL")) throw error;
    throw callError(
      `${oneLine(error)}; ${formatCount(writer.keys)} restored before that: run it again with --merge --users${timeoutRemedy(error)}`,
    );
  }
  return {
    keys: writer.keys,
    skipped: total - writer.keys,
    hasBlockIds,
    ...(latest.ordered !== null && { orderedTasks: latest.ordered }),
  };
}

/** Uses full batches, because a smaller one could separate a pair. */
async function writePairs(writer: KeyWriter, keys: readonly SavedKey[]): Promise<void> {
  for await (const batch of batches(keys)) await writer.write(batch);
}

/** Returns the end of the message for a batch that timed out, which a single large value can on a slow link. */
export function timeoutRemedy(error: unknown): string {
  return hasCode(error, "TIMEOUT", "OUTCOME_UNKNOWN") ? "; on a slow link, raise --command-timeout" : "";
}

export function warnAbout(
  { skipped, hasBlockIds, orderedTasks }: RestoreResult,
  warn: (message: string) => void,
): void {
  if (orderedTasks !== undefined)
    warn(
      `the latest ${orderedTasks} finished tasks of each type and state keep their order, and older ones do not: ` +
        "a higher keepLatest deletes the older ones out of order; if that matters, rely on keepMs until they have expired",
    );
  if (skipped > 0)
    warn(`skipped ${formatCount(skipped, "leased key")}: expired, already present, or registering a service instance`);
  if (hasBlockIds)
    warn(
      "blockIds() will repeat the IDs issued after the backup: skip N IDs with q.blockIds(name, { blockSize: N }).next()",
    );
}

class KeyWriter {
  keys = 0;
  readonly #store: Store;
  readonly #options: RestoreOptions;
  /**
   * Maps saved lease IDs to new ones, or to null if the lease expired. If the old ID were reused, a surviving client
   * would keep renewing the lease, and with it any locks that it released after the backup.
   */
  readonly #leases = new Map<LeaseId, LeaseId | null>([[0n, 0n]]);

  constructor(store: Store, options: RestoreOptions) {
    this.#store = store;
    this.#options = options;
  }

  async write(batch: readonly SavedKey[]): Promise<void> {
    const leases = [...new Set(batch.flatMap(leasesOf))];
    await Promise.all(leases.map((id) => this.#grant(id)));
    const counters = batch.filter(countsByVersion);
    // Parts written since the backup would add to a restored counter. Its saved parts follow its value in the backup.
    const newerParts = batch.flatMap((savedKey) => counterPartsOf(savedKey) ?? []).map(deletePrefixOp);
    const deletions = [...counters.map(({ key }) => deleteOp(key)), ...newerParts];
    if (this.#options.overwrite && deletions.length > 0) await this.#apply(deletions);
    for (;;) {
      try {
        await this.#put(batch.flatMap((savedKey) => this.#withNewLeases(savedKey)));
        return await this.#raiseVersions(counters);
      } catch (error) {
        if (!hasCode(error, "LEASE_NOT_FOUND")) throw error;
        const expired = await Promise.all(leases.map((id) => this.#forgetIfExpired(id)));
        if (!expired.includes(true)) throw error;
      }
    }
  }

  async #grant(id: LeaseId): Promise<void> {
    if (this.#leases.has(id)) return;
    const ttl = this.#options.leases.get(id);
    this.#leases.set(id, ttl === undefined ? null : (await this.#store.grantLease(ttl)).id);
  }

  async #forgetIfExpired(id: LeaseId): Promise<boolean> {
    const lease = this.#leases.get(id) ?? null;
    if (lease === null || (await this.#store.leaseState(lease, false)).ttlSeconds >= 0) return false;
    this.#leases.set(id, null);
    return true;
  }

  #withNewLeases(saved: SavedKey): SavedKey[] {
    const newIdOf = (id: LeaseId): LeaseId | null => this.#leases.get(id) ?? null;
    const lease = newIdOf(saved.lease);
    return lease === null ? [] : [{ ...saved, lease, value: valueWithLeases(saved, newIdOf) }];
  }

  async #put(batch: readonly SavedKey[]): Promise<void> {
    const { overwrite } = this.#options;
    const success = batch.map(({ key, value, lease }): RequestOp => {
      const put = putOp(key, value, lease);
      if (!overwrite || lease === 0n) return put;
      // Do not overwrite an existing key with a leased one. The existing key may be a held lock, and moving it to
      // another lease could make it expire while the holder still uses it.
      return { type: "txn", request: { compare: [isAbsent(key)], success: [put], failure: [] } };
    });
    const compare = overwrite ? [] : batch.map(({ key }) => isAbsent(key));
    try {
      const { succeeded, responses } = await this.#store.txn({ compare, success, failure: [] });
      if (!succeeded) throw await this.#conflict(batch);
      this.keys += responses.filter((response) => response.type !== "txn" || response.result.succeeded).length;
    } catch (error) {
      if (!hasCode(error, "REQUEST_TOO_LARGE")) throw error;
      for (const savedKey of batch) await this.#putAlone(savedKey);
    }
  }

  /** Writes one key with a plain put. A value at the request size limit fits into a put but not into a transaction. */
  async #putAlone(saved: SavedKey): Promise<void> {
    if (await this.#exists(saved)) {
      if (!this.#options.overwrite) throw await this.#conflict([saved]);
      if (saved.lease !== 0n) return;
    }
    await this.#store.put(putRequest(saved.key, saved.value, saved.lease));
    this.keys++;
  }

  /**
   * Restores the keys' versions. The etcd API can raise a version only by repeated puts, which keep the current value
   * in case a client has changed it.
   */
  async #raiseVersions(counters: readonly SavedKey[]): Promise<void> {
    const touch = ({ key }: SavedKey): RequestOp => ({
      type: "put",
      request: { ...putRequest(key, ""), ignoreValue: true },
    });
    const highest = Math.max(1, ...counters.map(({ version }) => version));
    const inFlight: Promise<unknown>[] = [];
    for (let next = 2; next <= highest; next++) {
      inFlight.push(this.#apply(counters.filter(({ version }) => version >= next).map(touch)));
      if (inFlight.length === MAX_TXN_KEYS || next === highest) await Promise.all(inFlight.splice(0));
    }
  }

  #apply(success: readonly RequestOp[]): Promise<unknown> {
    return this.#store.txn({ compare: [], success, failure: [] });
  }

  async #exists({ key }: SavedKey): Promise<boolean> {
    return (await this.#store.range(rangeRequest(key, { countOnly: true }))).count > 0;
  }

  async #conflict(batch: readonly SavedKey[]): Promise<Error> {
    const exists = await Promise.all(batch.map((savedKey) => this.#exists(savedKey)));
    const found = batch[exists.indexOf(true)];
    const name = found === undefined ? "one of the backup's keys" : `the key ${JSON.stringify(textOf(found.key))}`;
    return callError(
      `another client wrote ${name} during the restore, and it was not overwritten; ${formatCount(this.keys)} ` +
        "restored before that: stop all clients and empty the cluster, or overwrite with --merge --users",
    );
  }
}

/**
 * Groups waiters into rounds. Round n has the nth waiter of every wait queue, so that the new create revisions preserve
 * each queue's order.
 */
function rounds(waiters: readonly SavedKey[]): SavedKey[][] {
  const all: SavedKey[][] = [];
  const lengths = new Map<string | null, number>();
  for (const waiter of waiters.toSorted((a, b) => a.createRevision - b.createRevision)) {
    const queue = waitQueueOf(waiter);
    const position = lengths.get(queue) ?? 0;
    lengths.set(queue, position + 1);
    all[position] ??= [];
    all[position].push(waiter);
  }
  return all;
}

/** Keys to write. A null ends the current batch. */
type BatchInput = AsyncIterable<SavedKey | null> | Iterable<SavedKey | null>;

function separated(groups: readonly SavedKey[][]): (SavedKey | null)[] {
  return groups.flatMap((group) => [null, ...group]);
}

/** Like `batches`, but sizes each batch by the time that the consumer took for the earlier ones. */
export async function* pacedBatches(
  keys: BatchInput,
  clock: Clock,
  maxKeys: number = MAX_TXN_KEYS,
): AsyncGenerator<SavedKey[], void, undefined> {
  const size = new TransferSize(MAX_TXN_BYTES, BATCH_MS);
  for await (const batch of batches(keys, maxKeys, size)) {
    const startedAt = clock.now();
    yield batch;
    const bytes = batch.reduce((sum, savedKey) => sum + bytesOf(savedKey), 0);
    size.record(bytes, clock.now() - startedAt);
  }
}

/** The key counts twice, because it also appears in a comparison. */
function bytesOf({ key, value }: SavedKey): number {
  return 2 * key.length + value.length;
}

/** Groups keys into batches that each fit into one transaction. */
async function* batches(
  keys: BatchInput,
  maxKeys: number = MAX_TXN_KEYS,
  limit: { readonly bytes: number } = { bytes: MAX_TXN_BYTES },
): AsyncGenerator<SavedKey[], void, undefined> {
  let batch: SavedKey[] = [];
  let size = 0;
  for await (const savedKey of keys) {
    const length = savedKey === null ? 0 : bytesOf(savedKey);
    if (batch.length > 0 && (savedKey === null || batch.length === maxKeys || size + length > limit.bytes)) {
      yield batch;
      batch = [];
      size = 0;
    }
    if (savedKey !== null) batch.push(savedKey);
    size += length;
  }
  if (batch.length > 0) yield batch;
}
