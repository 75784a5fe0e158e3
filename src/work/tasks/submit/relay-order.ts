/**
 * Keeps a waiting relay from undoing or repeating a later submission of its key. A submission that passes waiting relays
 * leaves a *mark*. Revisions then tell which relays entered the store before it, so no clocks are compared.
 *
 * | The mark is from                               | It makes these earlier relays duplicates     |
 * | ---------------------------------------------- | -------------------------------------------- |
 * | a plain replacement, by `unique` or `debounce` | all, except those that collect               |
 * | a relay with `unique`                          | those that keep the holder                   |
 *
 * The key's last relay deletes the mark together with its receipt. The lease is for relays that never run.
 */

import { hasCode } from "../../../client/context/operation-context.ts";
import { decodeJson } from "../../../client/kv/codec.ts";
import { readKeys } from "../../../client/kv/multi-read.ts";
import { comparison, deleteOp, putOp } from "../../../client/kv/requests.ts";
import { patiently } from "../../../client/session/preliminary-request.ts";
import { sharedLeases, type TtlLeases } from "../../../client/session/ttl-leases.ts";
import type { ByteString, Compare, KeyValue, LeaseId, RequestOp } from "../../../shared/wire/kv.ts";
import { encodeJson } from "../format/task/record.ts";
import { encodedRelayKey, type RelayedSubmission, type RelayMark } from "../format/task/sending-task.ts";
import type { SubmitOptions } from "../store/options/options.ts";
import type { Receipt, TaskTypeContext } from "../store/type-context.ts";
import { firstKeyOp, relayKeysOf, waitingRelays } from "../store/waiting-relays.ts";
import type { KeyedSubmission } from "./commit.ts";

const MARK_MS = 30 * 86_400_000;
const MARK_MARGIN_MS = 60_000;

type Submission = Omit<KeyedSubmission<never>, "options"> & { readonly options: SubmitOptions };

/** What one attempt at a submission adds to its transaction. */
export interface RelayOrder {
  /** Set if the submission is a duplicate of this task, and must write nothing. */
  readonly duplicateOf?: string;
  readonly writesOf: (outcome: RelayedSubmission) => {
    readonly compare: readonly Compare[];
    readonly success: readonly RequestOp[];
  };
}

const NO_RELAYS: RelayOrder = { writesOf: () => ({ compare: [], success: [] }) };

/** Call it before each attempt, except with `collect`. It has no promise if there is nothing to read, so that calls keep their order. */
export function readRelayOrder(submission: Submission): RelayOrder | Promise<RelayOrder> {
  const { typeContext, options, receipt } = submission;
  if (receipt !== undefined) return orderOfRelay(submission, receipt);
  const mayPassRelays = isReplacement(options) && typeContext.store.databaseServer?.inbox !== undefined;
  return mayPassRelays ? orderOfReplacement(submission) : NO_RELAYS;
}

/** Whether a plain replacement has made the relay with this record a duplicate. */
export function isReplacedByMark(record: KeyValue, mark: KeyValue | undefined): boolean {
  const decoded = decodeMark(mark);
  return mark !== undefined && decoded !== null && record.createRevision < (decoded.replacedAt ?? mark.modRevision);
}

/** Call it after `LEASE_NOT_FOUND`. */
export function retireMarkLease({ typeContext }: Pick<Submission, "typeContext">): void {
  leasesOf(typeContext).retire();
}

/** A relay that commits during the call may count as earlier or as later. */
async function orderOfReplacement({ typeContext, options, ctx }: Submission): Promise<RelayOrder> {
  const { store, type, state } = typeContext;
  const limitKey = encodedRelayKey(options);
  if (!(await (state.waitingRelays ??= waitingRelays(store, type)).read(limitKey, ctx))) return NO_RELAYS;
  const mark = relayKeysOf(type).relayMark(limitKey);
  const lease = await leasesOf(typeContext).lease(ctx);
  return {
    writesOf: ({ id }) => ({ compare: [], success: [markOp(mark, { id }, lease)] }),
  };
}

async function orderOfRelay(submission: Submission, receipt: Receipt): Promise<RelayOrder> {
  const { typeContext, options, ctx } = submission;
  const { store } = typeContext;
  const [keys, limitKey] = [relayKeysOf(typeContext.type), encodedRelayKey(options)];
  const [mark, record, backlog] = [keys.relayMark(limitKey), keys.record(receipt.relayId), keys.keyed(limitKey)];
  const reads = [mark, record, firstKeyOp(backlog)];
  const found = await patiently(store, ctx, () => readKeys(store, reads, ctx));
  const isLast = !found.keys().some((key) => key.startsWith(backlog));
  const kv = found.get(mark);
  const markedAt = kv?.modRevision ?? 0;
  const { id, replacedAt = markedAt } = decodeMark(kv) ?? { id: undefined, replacedAt: 0 };
  const enteredAt = found.get(record)?.createRevision ?? Number.POSITIVE_INFINITY;
  const orderWith = (opsOf: (outcome: RelayedSubmission) => readonly RequestOp[]): RelayOrder => ({
    writesOf(outcome) {
      const { compare, success } = receipt.writesOf(outcome);
      const isMarkUnchanged = comparison(mark, { modRevision: markedAt });
      return { compare: [...compare, isMarkUnchanged], success: [...success, ...opsOf(outcome)] };
    },
  });
  const clearing = orderWith(() => (isLast && kv !== undefined ? [deleteOp(mark)] : []));
  if (id !== undefined && enteredAt < (isReplacement(options) ? replacedAt : markedAt)) {
    if (isLast) await settle(submission, clearing, id);
    return { ...clearing, duplicateOf: id };
  }
  // If it finds a holder, it has no write of its own.
  if (isLast && kv !== undefined && !isReplacement(options)) {
    const request = { compare: [comparison(mark, { modRevision: markedAt })], success: [deleteOp(mark)], failure: [] };
    await ctx.race(store.txn(request, ctx.callOptions()));
    return await orderOfRelay(submission, receipt);
  }
  if (isLast || options.unique === undefined) return clearing;
  const lease = await leasesOf(typeContext).lease(ctx);
  return orderWith((task) => [markOp(mark, { id: task.id, replacedAt }, lease)]);
}

/** The relay is a duplicate whether or not this takes effect. */
async function settle({ typeContext: { store }, ctx }: Submission, order: RelayOrder, id: string): Promise<void> {
  try {
    await ctx.race(store.txn({ ...order.writesOf({ id, duplicate: true }), failure: [] }, ctx.callOptions()));
  } catch (error) {
    if (!hasCode(error, "NO_SPACE")) throw error;
  }
}

function markOp(key: ByteString, mark: Omit<RelayMark, "lease">, lease: LeaseId): RequestOp {
  return putOp(key, encodeJson({ ...mark, lease: String(lease) } satisfies RelayMark), lease);
}

function decodeMark(kv: KeyValue | undefined): RelayMark | null {
  if (kv === undefined) return null;
  const mark = decodeJson(kv.key, kv.value) as RelayMark;
  return mark.lease === String(kv.lease) ? mark : null;
}

function isReplacement({ debounce, unique }: SubmitOptions): boolean {
  return debounce !== undefined || unique?.onConflict === "replace";
}

function leasesOf({ store }: TaskTypeContext): TtlLeases {
  return sharedLeases(store, "relay marks", MARK_MS, MARK_MARGIN_MS);
}
