/**
 * Debouncing for queues and tasks. A submission is a delayed message. The marker `debounce/<key>` names the pending one,
 * and the next submission replaces both in one transaction that compares the marker, so it is atomic across clients.
 *
 * A client writes one submission per key at a time. Of those that wait meanwhile it writes only the last, which would
 * replace the others anyway. This keeps their order, and they do not contend for the marker.
 */

import { Backoff } from "../../client/connection/backoff.ts";
import type { Store } from "../../client/connection/store.ts";
import { hasCode, type OperationContext } from "../../client/context/operation-context.ts";
import { identifier, keyPart } from "../../client/kv/names.ts";
import { comparison, putOp, rangeRequest } from "../../client/kv/requests.ts";
import { patiently } from "../../client/session/preliminary-request.ts";
import { sharedLeases } from "../../client/session/ttl-leases.ts";
import { withdraw } from "../../client/session/txn-batcher.ts";
import { invalidArgument, MISPLACED, nested, type Rule, required, type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { delay } from "../../shared/arguments/times.ts";
import { currentTrace } from "../../shared/tracing/context.ts";
import type { InTrace } from "../../shared/tracing/in-trace.ts";
import type { ByteString, Compare, KeyValue, RequestOp } from "../../shared/wire/kv.ts";
import type { Layout } from "../queue/store/layout.ts";

/** Collapses repeated submissions into one, which has the input and options of the last. */
export interface DebounceOptions {
  /** Submissions with the same key, from any client, are collapsed. */
  readonly key: string;
  /** The delay in ms, which each submission restarts. A submission after it has ended starts a new task or message. */
  readonly windowMs: number;
}

export const debouncePeriod: Rule = (ms, call, name) => delay(is.positiveDuration(ms, call, name), call, name);

const ONLY_TASKS = "only tasks have this option; submit a task instead";

export const DEBOUNCE: Spec<DebounceOptions> = {
  key: required(identifier),
  windowMs: required(debouncePeriod),
  [MISPLACED]: { id: "use debounce.key", ttl: "use debounce.windowMs", maxwaitms: ONLY_TASKS, collect: ONLY_TASKS },
};
export const debounceOptions: Rule = nested(DEBOUNCE);

/** Covers the latency of the write, and differences between the clocks of clients. */
const MARKER_MARGIN_MS = 60_000;

/** The options of a submission that debouncing uses. */
export interface DebouncedOptions {
  readonly debounce: DebounceOptions;
  readonly delayMs?: number;
  readonly id?: string;
}

/** What one attempt to write a submission needs. */
export interface DebounceAttempt {
  readonly delayMs: number;
  /** The current marker. What it names may no longer be pending. */
  readonly marker: KeyValue | undefined;
  readonly isMarkerUnchanged: Compare;
  readonly putMarker: (value: ByteString) => RequestOp;
}

/** The ID of the task or message that will run, and whether it replaced an earlier submission. */
export interface Debounced {
  readonly id: string;
  readonly isCollapsed: boolean;
}

// Not `PromiseWithResolvers`: this type is in the published declarations, which must compile for ES2022.
interface Submission {
  readonly promise: Promise<Debounced>;
  readonly resolve: (debounced: Debounced | PromiseLike<Debounced>) => void;
  readonly reject: (error: unknown) => void;
  readonly options: DebouncedOptions;
  readonly write: (attempt: DebounceAttempt) => Promise<Debounced | null>;
  readonly ctx: OperationContext;
  readonly inTrace: InTrace;
  isWriting: boolean;
}

/** The submissions that wait for an earlier write, by marker key. */
export type WaitingSubmissions = Map<ByteString, Submission[]>;

/** A queue or task type. */
export interface DebounceTarget {
  readonly store: Store;
  readonly layout: Layout;
  readonly debounces: WaitingSubmissions;
}

/** @throws QuorateError `INVALID_ARGUMENT` if both `debounce` and `id` are set */
export function rejectDebounceWithId(call: string, { debounce, id }: Partial<DebouncedOptions>): void {
  if (debounce === undefined || id === undefined) return;
  throw invalidArgument(
    `${call}: id ${JSON.stringify(id)} cannot be combined with debounce; id keeps the first submission and debounce the last, so remove one of them`,
  );
}

/** @throws QuorateError `INVALID_ARGUMENT` if a submission in a transaction has `debounce` */
export function rejectDebounceInTransaction({ debounce }: Partial<DebouncedOptions>): void {
  if (debounce === undefined) return;
  throw invalidArgument(
    `debounce with key ${JSON.stringify(debounce.key)} is not supported in a transaction; submit after the commit, or remove debounce`,
  );
}

export function delayOf({ debounce, delayMs = 0 }: DebouncedOptions): number {
  return Math.max(debounce.windowMs, delayMs);
}

export function markerKeyOf(layout: Layout, { debounce }: DebouncedOptions): ByteString {
  return layout.debounceMarker(keyPart(debounce.key, "a debounce key"));
}

/** @param write commits the submission, or returns null if one of its comparisons failed */
export function debounced(
  { store, layout, debounces: byKey }: DebounceTarget,
  options: DebouncedOptions,
  write: Submission["write"],
  ctx: OperationContext,
): Promise<Debounced> {
  const key = markerKeyOf(layout, options);
  const waiting = byKey.get(key) ?? [];
  const submission: Submission = {
    ...Promise.withResolvers<Debounced>(),
    options,
    write,
    ctx,
    inTrace: currentTrace(),
    isWriting: false,
  };
  waiting.push(submission);
  ctx.onEnd((reason) => {
    // A write in flight reports its own outcome.
    if (submission.isWriting) return;
    withdraw(waiting, submission);
    submission.reject(reason);
  });
  if (!byKey.has(key)) {
    byKey.set(key, waiting);
    void writeAll(store, key, waiting, () => byKey.delete(key));
  }
  return submission.promise;
}

async function writeAll(store: Store, key: ByteString, waiting: Submission[], onIdle: () => void): Promise<void> {
  for (let last = waiting.pop(); last !== undefined; last = waiting.pop()) {
    const earlier = waiting.splice(0);
    last.isWriting = true;
    try {
      const { id, isCollapsed } = await last.inTrace(writeDebounced.bind(null, store, key, last));
      for (const [at, { resolve }] of [...earlier, last].entries()) resolve({ id, isCollapsed: isCollapsed || at > 0 });
    } catch (error) {
      last.reject(error);
      // If the last submission may have been written, an earlier one must not replace it.
      if (hasCode(error, "OUTCOME_UNKNOWN")) for (const { reject } of earlier) reject(error);
      else waiting.unshift(...earlier.filter(({ ctx }) => !ctx.isDone));
    }
  }
  onIdle();
}

/** Repeats `write` with the current marker at `key`, until its comparisons hold. */
export async function writeDebounced(
  store: Store,
  key: ByteString,
  { options, write, ctx }: Pick<Submission, "options" | "write" | "ctx">,
): Promise<Debounced> {
  const delayMs = delayOf(options);
  // Rounding up keeps the number of leases small if the delays vary.
  const leases = sharedLeases(
    store,
    "debounce",
    2 ** Math.ceil(Math.log2(Math.max(delayMs, 60_000))),
    MARKER_MARGIN_MS,
  );
  const backoff = new Backoff(store.random, 2, 100);
  for (;;) {
    const lease = await leases.lease(ctx);
    const [marker] = (await patiently(store, ctx, () => store.range(rangeRequest(key), ctx.callOptions()))).kvs;
    const isMarkerUnchanged = comparison(key, { modRevision: marker?.modRevision ?? 0 });
    try {
      const written = await write({
        delayMs,
        marker,
        isMarkerUnchanged,
        putMarker: (value) => putOp(key, value, lease),
      });
      if (written !== null) return written;
    } catch (error) {
      if (!hasCode(error, "LEASE_NOT_FOUND")) throw error;
      leases.retire();
    }
    await ctx.sleep(backoff.next());
  }
}
