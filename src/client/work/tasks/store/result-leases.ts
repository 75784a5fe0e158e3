/**
 * Provides the leases that retain finished tasks. A task that expires early frees its ID, and a repeated request then
 * runs it again. So where a handle and the type's workers disagree, the longer time applies, except that a worker with
 * its own `keepMs` uses that for the tasks that it runs.
 */

import { logOf } from "../../../../shared/arguments/warning.ts";
import type { LeaseId } from "../../../../shared/wire/kv.ts";
import type { Store } from "../../../connection/store.ts";
import type { OperationContext } from "../../../context/operation-context.ts";
import { sharedLeases, type TtlLeases } from "../../../session/ttl-leases.ts";
import type { StoredSettings } from "../../queue/stored-settings.ts";
import type { TaskKeys } from "../state/keys.ts";
import { DEFAULT_KEEP_MS, decodeSettings, keepMsOf } from "./type-settings.ts";

const MARGIN_MS = 60_000;

interface Parts {
  readonly type: string;
  readonly store: Store;
  readonly keys: TaskKeys;
  readonly settings: StoredSettings;
}

export class ResultLeases {
  readonly #parts: Parts;
  readonly #ownMs: number | undefined;
  #claimedMs: number;
  #claimed: TtlLeases;
  /** With the text of the record that they were chosen for. */
  #unclaimed: { readonly record: string | undefined; readonly leases: TtlLeases } | undefined;

  constructor(parts: Parts, keepMs: number | undefined) {
    this.#parts = parts;
    this.#ownMs = keepMs;
    this.#claimedMs = keepMs ?? DEFAULT_KEEP_MS;
    this.#claimed = this.#leasesFor(this.#claimedMs);
  }

  /** Reports the longest `keepMs` of the type's running workers. */
  followWorkers(keepMs: number): void {
    this.#claimedMs = this.#ownMs ?? Math.max(DEFAULT_KEEP_MS, keepMs);
    this.#claimed = this.#leasesFor(this.#claimedMs);
    this.#unclaimed = undefined;
  }

  /** Like `lease`, but returns null instead of waiting for a grant. */
  tryLease(): LeaseId | null {
    return this.#claimed.tryLease();
  }

  /** For a task that this handle's worker has run. */
  lease(ctx: OperationContext): Promise<LeaseId> {
    return this.#claimed.lease(ctx);
  }

  /** For a task that ends without its handler. Uses the type's record as the client last read it. */
  leaseUnclaimed(ctx: OperationContext): Promise<LeaseId> {
    const record = this.#parts.settings.record?.value;
    if (this.#unclaimed === undefined || this.#unclaimed.record !== record) {
      const stored = decodeSettings(record);
      if (record !== undefined && stored === null) this.#warnUnreadable();
      this.#unclaimed = { record, leases: this.#leasesFor(Math.max(this.#claimedMs, keepMsOf(stored))) };
    }
    return this.#unclaimed.leases.lease(ctx);
  }

  /** See `TtlLeases.retire`. */
  retire(): void {
    this.#claimed.retire();
    this.#unclaimed?.leases.retire();
  }

  #leasesFor(keepMs: number): TtlLeases {
    return sharedLeases(this.#parts.store, this.#parts.keys.records, keepMs, MARGIN_MS);
  }

  #warnUnreadable(): void {
    const { store, type } = this.#parts;
    const subject = `task ${JSON.stringify(type)}: its stored settings are damaged or of a later release`;
    const message = `${subject}, so this client keeps the tasks that it ends for ${this.#claimedMs} ms; restart a worker, or upgrade quorate in this process`;
    logOf(store.clock).warnOnce(message, "QUORATE_SETTINGS_RECORD", subject, { taskType: type });
  }
}
