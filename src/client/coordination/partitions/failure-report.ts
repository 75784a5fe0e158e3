/**
 * Stores which of a member's partitions are failing, for the metrics and the dashboard. All of them share one key on the
 * member's session, which exists only while one is failing. Nothing decides ownership by it.
 */
import type { Scheduled } from "../../../environment.ts";
import { logOf } from "../../../shared/arguments/warning.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import { reasonOf } from "../../context/error-message.ts";
import { OperationContext } from "../../context/operation-context.ts";
import { comparison } from "../../kv/requests.ts";
import type { Session } from "../../session/session.ts";
import { encodeFailures } from "./layout.ts";

/** Partitions that fail or recover together cause one write. */
const WRITE_DELAY_MS = 1_000;
/** For a change of the errors alone, whose text can differ in every run, and after a write has failed. */
const REFRESH_DELAY_MS = 60_000;
const CLOSE_TIMEOUT_MS = 5_000;

export class FailureReport {
  readonly #session: Session;
  readonly #key: ByteString;
  readonly #name: string;
  readonly #errors = new Map<number, string>();
  #stored: { readonly value: ByteString; readonly revision: number } | null = null;
  #next: { readonly at: number; readonly timer: Scheduled } | null = null;
  #writing: Promise<void> = Promise.resolve();
  #isClosed = false;

  constructor(session: Session, key: ByteString, name: string) {
    this.#session = session;
    this.#key = key;
    this.#name = name;
  }

  add(partition: number, error: string): void {
    this.#writeIn(this.#errors.has(partition) ? REFRESH_DELAY_MS : WRITE_DELAY_MS);
    this.#errors.set(partition, error);
  }

  remove(partition: number): void {
    if (this.#errors.delete(partition)) this.#writeIn(WRITE_DELAY_MS);
  }

  /** Deletes the key, because the session can outlive the member. After the timeout, that continues in the background. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#next?.timer.cancel();
    this.#errors.clear();
    using ctx = new OperationContext(this.#session.store.clock, { timeoutMs: CLOSE_TIMEOUT_MS });
    await ctx.race(this.#writing.then(() => this.#write())).catch(() => undefined);
  }

  #writeIn(delayMs: number): void {
    const { clock } = this.#session.store;
    const at = clock.now() + delayMs;
    if (this.#isClosed || (this.#next !== null && this.#next.at <= at)) return;
    this.#next?.timer.cancel();
    const timer = clock.after(delayMs, () => {
      this.#writing = this.#writing.then(() => this.#write());
    });
    this.#next = { at, timer };
  }

  async #write(): Promise<void> {
    this.#next?.timer.cancel();
    this.#next = null;
    const [session, key, stored] = [this.#session, this.#key, this.#stored];
    const value = this.#errors.size === 0 ? undefined : encodeFailures(this.#errors);
    if (value === stored?.value) return;
    try {
      if (value !== undefined) {
        const { revision } = await session.writes.transact({ compare: [], success: [], failure: [] }, { key, value });
        this.#stored = { value, revision };
      } else if (stored !== null) {
        // The condition keeps a delayed deletion from removing a later report.
        await session.writes.deleteIf(key, comparison(key, { modRevision: stored.revision + 1 }, "<"));
        this.#stored = null;
      }
    } catch (error) {
      if (!session.check()) return;
      const subject = `partitions.own: cannot store which partitions of ${JSON.stringify(this.#name)} are failing, and keeps trying`;
      logOf(session.store.clock).warnOnce(`${subject}: ${reasonOf(error)}`, "QUORATE_PARTITION_ERROR", subject);
      this.#writeIn(REFRESH_DELAY_MS);
    }
  }
}
