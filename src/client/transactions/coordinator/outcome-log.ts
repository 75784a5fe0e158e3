/**
 * How transactions ended, kept for a time. Lines of one second leave together, so that many transactions cost one write;
 * what a process had not written yet is lost when it dies. Keys hang on leases that nobody renews: the store forgets
 * them by itself.
 */
import type { Scheduled } from "../../../environment.ts";
import type { ByteString, LeaseId } from "../../../shared/wire/kv.ts";
import { Backoff } from "../../connection/backoff.ts";
import type { CallOptions, Store } from "../../connection/store.ts";
import { hasCode, OperationContext } from "../../context/operation-context.ts";
import { putRequest } from "../../kv/requests.ts";
import { AUDIT, type AuditEntry, encodeRecord } from "./records.ts";

const FLUSH_MS = 1_000;
const MOST_AT_ONCE = 500;
const ATTEMPTS = 5;
/** Digits of a time in a key, so that keys are in its order. */
const TIME_DIGITS = 14;

export class Archive {
  readonly #store: Store;
  readonly #keepMs: number;
  #lease: { readonly id: LeaseId; readonly until: number } | null = null;
  #granting: Promise<LeaseId> | null = null;
  #waiting: AuditEntry[] = [];
  #timer: Scheduled | null = null;
  #number = 0;

  constructor(store: Store, keepMs: number) {
    this.#store = store;
    this.#keepMs = keepMs;
  }

  add(entry: AuditEntry): void {
    if (this.#keepMs === 0) return;
    this.#waiting.push(entry);
    if (this.#waiting.length >= MOST_AT_ONCE) void this.flush();
    this.#timer ??= this.#store.clock.after(FLUSH_MS, () => void this.flush());
  }

  /** Never throws. */
  async flush(call: CallOptions = {}): Promise<void> {
    this.#timer?.cancel();
    this.#timer = null;
    const entries = this.#waiting;
    this.#waiting = [];
    const [first] = entries;
    if (first === undefined) return;
    this.#number += 1;
    const time = String(Math.round(first.at)).padStart(TIME_DIGITS, "0");
    // By chance, since two processes may write in the same millisecond.
    const key = `${AUDIT}${time}-${this.#store.random.uint32().toString(36)}${this.#number.toString(36)}`;
    await this.keep(key, encodeRecord(entries), call).catch(() => undefined);
  }

  /** Puts a key that is forgotten after the time for which records are kept. */
  async keep(key: ByteString, value: ByteString, call: CallOptions = {}): Promise<void> {
    const { clock, random } = this.#store;
    using ctx = new OperationContext(clock, call);
    const backoff = new Backoff(random);
    for (let attempt = 1; ; attempt++) {
      try {
        await this.#store.put(putRequest(key, value, await this.lease(ctx.callOptions())), ctx.callOptions());
        return;
      } catch (error) {
        ctx.throwIfDone();
        this.retireAfter(error);
        if (attempt === ATTEMPTS || hasCode(error, "CLOSED")) throw error;
        await ctx.sleep(backoff.next());
      }
    }
  }

  /** Its lease may end before its time, as when the store is restored from a backup: then the next one gets another. */
  retireAfter(error: unknown): void {
    if (hasCode(error, "LEASE_NOT_FOUND")) this.#lease = null;
  }

  /** Of keys that are forgotten after a time; lives a quarter longer, since many share it. */
  async lease(call?: CallOptions): Promise<LeaseId> {
    const now = this.#store.clock.now();
    if (this.#lease !== null && now < this.#lease.until) return this.#lease.id;
    // Concurrent callers share one grant, unless they have a deadline of their own.
    if (call?.timeoutMs !== undefined) return await this.#grant(now, call);
    this.#granting ??= this.#grant(now).finally(() => {
      this.#granting = null;
    });
    return await this.#granting;
  }

  async #grant(now: number, call?: CallOptions): Promise<LeaseId> {
    const quarter = Math.max(this.#keepMs, 60_000) / 4;
    const { id } = await this.#store.grantLease(Math.ceil((5 * quarter) / 1_000), 0n, call);
    this.#lease = { id, until: now + quarter };
    return id;
  }
}
