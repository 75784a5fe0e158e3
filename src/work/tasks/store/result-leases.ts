/**
 * Provides the leases that retain finished tasks. A task that expires early frees its ID, and a repeated request then
 * runs it again. So where a handle and the type's workers disagree, the longer time applies, except that a worker with
 * its own `keepMs` uses that for the tasks that it runs. The workers' `keepMsByState` replaces a handle's default.
 */

import type { Store } from "../../../client/connection/store.ts";
import type { OperationContext } from "../../../client/context/operation-context.ts";
import type { SharedTable } from "../../../client/session/shared-state.ts";
import { TtlLeases } from "../../../client/session/ttl-leases.ts";
import { logOf } from "../../../shared/arguments/warning.ts";
import type { LeaseId } from "../../../shared/wire/kv.ts";
import type { StoredSettings } from "../../queue/store/stored-settings.ts";
import type { TaskOptions } from "./options/options.ts";
import {
  DEFAULT_KEEP_MS,
  decodeSettings,
  type FinishedState,
  keepMsOf,
  type Settings,
  stateKeepMsOf,
} from "./options/type-settings.ts";

const MARGIN_MS = 60_000;

type Retention = Pick<TaskOptions, "keepMs" | "keepMsByState" | "keepLatest">;
/** `held` is a done member of a group whose parent may need its result. It lasts as long as a failed one by default. */
export type LeaseKind = FinishedState | "held";
type ByState = Partial<Record<LeaseKind, TtlLeases>>;

interface Parts {
  readonly type: string;
  readonly store: Store;
  readonly leases: SharedTable<TtlLeases>;
  readonly settings: StoredSettings;
}

export class ResultLeases {
  readonly #parts: Parts;
  readonly #own: Retention;
  #workers: readonly (Settings | null)[] = [];
  #claimed: ByState = {};
  /** With the text of the record that they were chosen for. */
  #unclaimed: { readonly record: string | undefined; readonly leases: ByState } | undefined;

  constructor(parts: Parts, own: Retention) {
    this.#parts = parts;
    this.#own = own;
  }

  /** Reports the settings of the type's running workers. */
  followWorkers(workers: readonly (Settings | null)[]): void {
    this.#workers = workers;
    this.#claimed = {};
    this.#unclaimed = undefined;
  }

  /** Whether no option sets how long this handle's worker retains a done task. */
  get isDoneDefault(): boolean {
    const { keepMs, keepMsByState, keepLatest } = this.#own;
    const defaultMs = DEFAULT_KEEP_MS.done;
    return (
      (keepMsByState?.done ?? keepMs ?? keepLatest?.done) === undefined && this.#ownMs("done", defaultMs) === defaultMs
    );
  }

  /** How long this handle's worker retains a failed task. */
  get failedMs(): number {
    return this.#ownMs("failed", DEFAULT_KEEP_MS.failed);
  }

  /** Like `lease`, but returns null instead of waiting for a grant. */
  tryLease(state: LeaseKind): LeaseId | null {
    return this.#claimedLeases(state).tryLease();
  }

  /** For a task that this handle's worker has run. */
  lease(state: LeaseKind, ctx: OperationContext): Promise<LeaseId> {
    return this.#claimedLeases(state).lease(ctx);
  }

  /** For a task that ends without its handler. Uses the type's record as the client last read it. */
  leaseUnclaimed(state: FinishedState, ctx: OperationContext): Promise<LeaseId> {
    const record = this.#parts.settings.record?.value;
    if (this.#unclaimed === undefined || this.#unclaimed.record !== record) this.#unclaimed = { record, leases: {} };
    return (this.#unclaimed.leases[state] ??= this.#leasesFor(this.#unclaimedMs(state, record))).lease(ctx);
  }

  /** See `TtlLeases.retire`. */
  retire(): void {
    for (const state of ["done", "failed", "cancelled", "held"] as const) {
      this.#claimedLeases(state).retire();
      this.#unclaimed?.leases[state]?.retire();
    }
  }

  #claimedLeases(state: LeaseKind): TtlLeases {
    if (state === "held") return (this.#claimed.held ??= this.#leasesFor(DEFAULT_KEEP_MS.failed));
    return (this.#claimed[state] ??= this.#leasesFor(this.#ownMs(state, DEFAULT_KEEP_MS[state])));
  }

  #ownMs(state: FinishedState, defaultMs: number): number {
    const { keepMs, keepMsByState } = this.#own;
    return (
      keepMsByState?.[state] ?? keepMs ?? Math.max(defaultMs, ...this.#workers.map((each) => keepMsOf(each, state)))
    );
  }

  #unclaimedMs(state: FinishedState, record: string | undefined): number {
    const stored = decodeSettings(record);
    const ownMs = this.#ownMs(state, stateKeepMsOf(stored, state) ?? DEFAULT_KEEP_MS[state]);
    if (record !== undefined && stored === null) this.#warnUnreadable(ownMs);
    return Math.max(ownMs, keepMsOf(stored, state));
  }

  #leasesFor(keepMs: number): TtlLeases {
    return this.#parts.leases.get(`${keepMs}`, () => new TtlLeases(this.#parts.store, keepMs, MARGIN_MS));
  }

  #warnUnreadable(keepMs: number): void {
    const { store, type } = this.#parts;
    const subject = `task ${JSON.stringify(type)}: its stored settings are damaged or of a later release`;
    const message = `${subject}, so this client keeps the tasks that it ends for ${keepMs} ms; restart a worker, or upgrade quorate in this process`;
    logOf(store.clock).warnOnce(message, "QUORATE_SETTINGS_RECORD", subject, { taskType: type });
  }
}
