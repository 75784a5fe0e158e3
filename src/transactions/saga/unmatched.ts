/**
 * Reports and ends sagas that no running definition matches. Readers derive this state, because there may be no process
 * that could record it.
 *
 *     in progress, no owner, no match ──▶ reported as stuck ──(a matching definition starts)──▶ resumed
 *                                            │ cancel
 *                                            ├─ another definition runs ──▶ it compensates by step name
 *                                            └─ none runs ──▶ an operator skips each step
 */

import type { CallOptions, Store } from "../../client/connection/store.ts";
import { hasCode, OperationContext } from "../../client/context/operation-context.ts";
import { listNames } from "../../client/kv/list-names.ts";
import { readKeys } from "../../client/kv/multi-read.ts";
import { comparison, deleteOp, isAbsent, prefixRange, putOp, rangeRequest } from "../../client/kv/requests.ts";
import { SharedState } from "../../client/session/shared-state.ts";
import { sharedLeases } from "../../client/session/ttl-leases.ts";
import { logOf } from "../../shared/arguments/warning.ts";
import { textOf } from "../../shared/wire/byte-string.ts";
import type { Compare, RequestOp } from "../../shared/wire/kv.ts";
import { RunningDefinitions } from "./definitions.ts";
import { sagaUnknown } from "./errors.ts";
import { describeMismatch, describeRestore, stepsToRun, stepsToUndo } from "./mismatch.ts";
import {
  DEFAULT_KEEP_MS,
  decodeRecord,
  encodeRecord,
  isInProgress,
  LEASE_MARGIN_MS,
  SagaKeys,
  type SagaRecord,
  withEvent,
} from "./record.ts";

/** A saga is not reported until it has been idle for this long, which covers a quick restart. */
export const GRACE_MS = 3_000;
/** How many status keys are read to find an unfinished saga. A stuck saga keeps its `x` key. */
const FIRST_KEYS = 16;
const FIRST_CHECK_MS = 5_000;
const MAX_CHECK_INTERVAL_MS = 600_000;

/** When each of a client's saga shapes was last checked on behalf of a caller that waits for a result. */
const lastChecks = new SharedState<{ at: number }>();

/** A saga's record and status keys at one revision. */
export interface StoredSaga {
  readonly record: SagaRecord;
  readonly modRevision: number;
  readonly owned: boolean;
  readonly isCancellable: boolean;
  /** The reason of a requested cancellation, or null. */
  readonly cancelReason: string | null;
}

export interface InspectedSaga extends StoredSaga {
  /** Names the mismatch and the remedy, or is null if the saga is not stuck for lack of a definition. */
  readonly unmatched: string | null;
}

export class UnmatchedSagas {
  readonly #store: Store;
  readonly #keys: SagaKeys;

  constructor(store: Store, keys: SagaKeys) {
    this.#store = store;
    this.#keys = keys;
  }

  /** @throws QuorateError `SAGA_UNKNOWN` */
  async read(id: string, call: CallOptions): Promise<StoredSaga> {
    const { record, owner, active, cancel } = this.#keys.of(id);
    const found = await readKeys(this.#store, [record, owner, active, cancel], call);
    const [kv, cancelKv] = [found.get(record), found.get(cancel)];
    if (kv === undefined) throw sagaUnknown(id);
    return {
      record: decodeRecord(record, kv.value),
      modRevision: kv.modRevision,
      owned: found.has(owner),
      isCancellable: found.has(active),
      cancelReason: cancelKv === undefined ? null : textOf(cancelKv.value),
    };
  }

  /** Reads a saga, and warns once if no definition matches it. */
  async inspect(id: string, call: CallOptions, graceMs: number = GRACE_MS): Promise<InspectedSaga> {
    const saga = await this.read(id, call);
    const definitions = new RunningDefinitions(this.#store, this.#keys, call);
    return (await this.check(id, saga, definitions, call, graceMs)) ?? { ...saga, unmatched: null };
  }

  /** Warns if no definition matches a saga. Does nothing if its shape was just checked, since many callers may wait. */
  async warnIfUnmatched(id: string, shape: string, call: CallOptions): Promise<void> {
    const now = this.#store.clock.now();
    const last = lastChecks.get(this.#store, `${this.#keys.live} ${shape}`, () => ({ at: Number.NEGATIVE_INFINITY }));
    if (now - last.at < FIRST_CHECK_MS) return;
    last.at = now;
    await this.inspect(id, call);
  }

  /** Like `inspect`, for a saga that was already read. Returns null if there is no sign of a mismatch. */
  async check(
    id: string,
    { record, owned }: Pick<StoredSaga, "record" | "owned">,
    definitions: RunningDefinitions,
    call: CallOptions,
    graceMs: number = GRACE_MS,
  ): Promise<InspectedSaga | null> {
    if (owned || !isInProgress(record)) return null;
    // The events that `update` adds are no progress.
    const activeAt =
      record.events.findLast(({ what }) => what !== "skipped" && what !== "cancelled")?.at ?? record.startedAt;
    // The absolute value keeps a writer's fast clock from hiding the saga.
    if (Math.abs(this.#store.clock.wallClock() - activeAt) < graceMs) return null;
    const running = await definitions.insteadOf(record.shape);
    if (running === null) return null;
    const saga = await this.read(id, call);
    const willBeCompensated = saga.cancelReason !== null && running.length > 0;
    if (saga.owned || !isInProgress(saga.record) || willBeCompensated) return { ...saga, unmatched: null };
    if (graceMs > 0) this.warn(record.shape, running);
    const mismatch = describeMismatch(this.#keys.type, record.shape, running);
    return { ...saga, unmatched: `${mismatch}; ${describeRestore(record.shape)}, or ${alternative(saga)}` };
  }

  warn(shape: string, running: readonly string[]): void {
    const { type, live } = this.#keys;
    logOf(this.#store.clock).warnOnce(
      `sagas are stuck because ${describeMismatch(type, shape, running)}; ${describeRestore(shape)}, or cancel them; "quorate saga list --state stuck" lists them`,
      "QUORATE_SAGA_UNMATCHED",
      `${live} ${shape}`,
    );
  }

  /**
   * Returns the write that replaces the record of a saga without an owner. If no step is left, it ends the saga, which no
   * definition is there to do.
   */
  async update(
    id: string,
    saga: StoredSaga,
    record: SagaRecord,
    call: CallOptions,
  ): Promise<{ readonly compare: readonly Compare[]; readonly success: readonly RequestOp[] }> {
    const store = this.#store;
    const { record: key, owner, active, forward, cancel } = this.#keys.of(id);
    const compare = [comparison(key, { modRevision: saga.modRevision }), isAbsent(owner)];
    const at = store.clock.wallClock();
    if (isUndoing(saga) && !record.undoing) {
      const reason = saga.cancelReason ?? "";
      record = withEvent(
        { ...record, state: "compensating", undoing: true, reason },
        { at, what: "cancelled", note: reason },
      );
    }
    if ((record.undoing ? stepsToUndo(record) : stepsToRun(record)).length > 0) {
      return { compare, success: [putOp(key, encodeRecord(record))] };
    }
    const outcome = record.undoing ? ({ state: "compensated" } as const) : ({ state: "done", reason: null } as const);
    const ended = withEvent({ ...record, ...outcome, endedAt: at }, { at, what: "ended" });
    using ctx = new OperationContext(store.clock, call);
    const lease = await sharedLeases(store, this.#keys.live, DEFAULT_KEEP_MS, LEASE_MARGIN_MS).lease(ctx);
    const deletions = [active, forward, cancel].map((liveKey) => deleteOp(liveKey));
    return { compare, success: [putOp(key, encodeRecord(ended), lease), ...deletions] };
  }
}

export function isUndoing({ record, cancelReason }: StoredSaga): boolean {
  return record.undoing || cancelReason !== null;
}

function alternative(saga: StoredSaga): string {
  const { record, isCancellable, cancelReason } = saga;
  if (!isCancellable && !record.undoing) {
    return `perform these steps manually and skip() each, since it is past its pivot: ${stepsToRun(record).join(", ")}`;
  }
  const steps = stepsToUndo(record);
  if (cancelReason === null || steps.length === 0) return "cancel() the saga";
  return `compensate these steps manually and skip() each: ${steps.join(", ")}`;
}

/** Runs `check` at doubling intervals until `signal` is aborted, or the user turns out to lack a permission. */
export function checkPeriodically(store: Store, signal: AbortSignal, check: () => Promise<unknown>): void {
  const schedule = (afterMs: number): void => {
    if (signal.aborted || store.state.is === "closed") return;
    const cancel = (): void => timer.cancel();
    const timer = store.clock.after(afterMs, () => {
      signal.removeEventListener("abort", cancel);
      const repeat = (): void => schedule(Math.min(2 * afterMs, MAX_CHECK_INTERVAL_MS));
      void check().then(repeat, (error: unknown) => {
        // Each denied request is a line in the cluster's audit log.
        if (!hasCode(error, "PERMISSION_DENIED")) repeat();
      });
    });
    signal.addEventListener("abort", cancel, { once: true });
  };
  schedule(FIRST_CHECK_MS);
}

/** Warns about the types, other than `defined`, whose first unfinished saga no definition matches. */
export async function checkOtherTypes(store: Store, kind: string, defined: ReadonlySet<string>): Promise<void> {
  for await (const type of listNames(store, kind)) {
    if (defined.has(type)) continue;
    try {
      const keys = new SagaKeys(type, kind);
      const { key, rangeEnd } = prefixRange(keys.live);
      const { kvs } = await store.range(rangeRequest(key, { rangeEnd, limit: FIRST_KEYS, keysOnly: true }));
      const first = kvs.find((kv) => keys.parsed(kv.key).letter !== "x");
      if (first !== undefined) await new UnmatchedSagas(store, keys).inspect(keys.parsed(first.key).id, {});
    } catch (error) {
      // The keys may be application data under a similar prefix.
      if (!hasCode(error, "INVALID_ARGUMENT", "MALFORMED", "SAGA_UNKNOWN")) throw error;
    }
  }
}
