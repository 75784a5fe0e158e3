/**
 * The audit log of transaction outcomes. Entries are buffered for up to a second and written together, so buffered
 * entries are lost if the process dies. The keys are attached to leases that are never renewed, so the store deletes
 * them after the retention period.
 */

import { Backoff } from "../../client/connection/backoff.ts";
import type { CallOptions, Store } from "../../client/connection/store.ts";
import { hasCode, OperationContext } from "../../client/context/operation-context.ts";
import { putRequest } from "../../client/kv/requests.ts";
import { TtlLeases } from "../../client/session/ttl-leases.ts";
import type { Scheduled } from "../../environment.ts";
import type { ByteString, LeaseId } from "../../shared/wire/kv.ts";
import { type AuditEntry, auditKeyAt, encodeRecord } from "./records.ts";

const FLUSH_MS = 1_000;
const MAX_BATCH_SIZE = 500;
const MAX_ATTEMPTS = 5;

export class OutcomeLog {
  readonly #store: Store;
  readonly #retentionMs: number;
  readonly #leases: TtlLeases;
  readonly #writing = new Set<readonly AuditEntry[]>();
  #buffer: AuditEntry[] = [];
  #timer: Scheduled | null = null;
  #sequence = 0;

  constructor(store: Store, retentionMs: number) {
    this.#store = store;
    this.#retentionMs = retentionMs;
    this.#leases = new TtlLeases(store, Math.max(retentionMs, 60_000), 0);
  }

  /** The entries that are buffered or being written. */
  get unwritten(): readonly AuditEntry[] {
    return [...this.#writing, this.#buffer].flat();
  }

  add(entry: AuditEntry): void {
    if (this.#retentionMs === 0) return;
    this.#buffer.push(entry);
    if (this.#buffer.length >= MAX_BATCH_SIZE) void this.flush();
    this.#timer ??= this.#store.clock.after(FLUSH_MS, () => void this.flush());
  }

  /** Writes the buffered entries. Never rejects; the entries are dropped if the write fails. */
  async flush(call: CallOptions = {}): Promise<void> {
    this.#timer?.cancel();
    this.#timer = null;
    const entries = this.#buffer;
    this.#buffer = [];
    const [first] = entries;
    if (first === undefined) return;
    this.#sequence += 1;
    // The suffix is random, because two processes may write in the same millisecond.
    const key = `${auditKeyAt(first.at)}-${this.#store.random.uint32().toString(36)}${this.#sequence.toString(36)}`;
    this.#writing.add(entries);
    await this.putWithRetention(key, encodeRecord(withLatestTexts(entries)), call).catch(() => undefined);
    this.#writing.delete(entries);
  }

  /** Puts a key that expires after the retention period. */
  async putWithRetention(key: ByteString, value: ByteString, call: CallOptions = {}): Promise<void> {
    const { clock, random } = this.#store;
    using ctx = new OperationContext(clock, call);
    const backoff = new Backoff(random);
    for (let attempt = 1; ; attempt++) {
      try {
        await this.#store.put(putRequest(key, value, await this.lease(ctx.callOptions())), ctx.callOptions());
        return;
      } catch (error) {
        ctx.throwIfDone();
        this.dropLeaseIfMissing(error);
        if (attempt === MAX_ATTEMPTS || hasCode(error, "CLOSED")) throw error;
        await ctx.sleep(backoff.next());
      }
    }
  }

  /**
   * Drops the cached lease if `error` shows that it has ended early, for example after a restore from backup. The next
   * write gets a new lease.
   */
  dropLeaseIfMissing(error: unknown): void {
    if (hasCode(error, "LEASE_NOT_FOUND")) this.#leases.retire();
  }

  /** Returns a shared lease for an expiring key. A retention period below one minute is treated as one minute. */
  async lease(call?: CallOptions): Promise<LeaseId> {
    using ctx = new OperationContext(this.#store.clock, call);
    return await this.#leases.lease(ctx);
  }
}

/** Empties all but each participant's latest `errors` and `refused`, because recovery reads a limited number of bytes. */
function withLatestTexts(entries: readonly AuditEntry[]): readonly AuditEntry[] {
  const seen = { errors: new Set<string>(), refused: new Set<string>() };
  const latest = (texts: Readonly<Record<string, string>>, names: Set<string>): Record<string, string> => {
    const kept = Object.entries(texts).map(([name, text]) => [name, names.has(name) ? "" : text] as const);
    for (const [name] of kept) names.add(name);
    return Object.fromEntries(kept);
  };
  return entries
    .toReversed()
    .map((entry) => ({
      ...entry,
      ...(entry.errors && { errors: latest(entry.errors, seen.errors) }),
      ...(entry.refused && { refused: latest(entry.refused, seen.refused) }),
    }))
    .toReversed();
}
