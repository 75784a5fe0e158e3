/**
 * Many small guarded writes in few transactions: each keeps its own condition and its own outcome.
 *
 *     add ─┐                        ┌ txn: if claim a as it was … ─▶ its writes
 *     add ─┼─▶ waiting ──(slot)──▶ txn ┼ txn: if claim b …            ─▶ its writes      one revision, one round trip
 *     add ─┘   (while one is on        └ put wake key once
 *               its way, more come together)
 *
 * Transactions are made through a session (`client/session/exactly-once-writer.ts`), so that their outcome becomes known also
 * when the answer is lost. Then only the branches taken are missing: they follow from what was there one revision before,
 * which the store still knows, or from the traces that they left (`infer-outcome.ts`).
 *
 * A step that the store refuses costs the others nothing either: the transaction is then made in halves, until it is alone.
 *
 * Conditions are therefore only "created at", "modified at" (0: absent), and absence of a range. Limits: etcd counts the
 * operations of a transaction and of the largest one in it together (128 by default), and takes 1.5 MiB.
 */

import { GrpcStatus, QuorateError } from "../../errors.ts";
import {
  type ByteString,
  type Compare,
  CompareResult,
  CompareTarget,
  type DeleteRangeRequest,
  type KeyValue,
  type RangeRequest,
  type RequestOp,
  type ResponseOp,
  type TxnRequest,
} from "../../shared/wire/kv.ts";
import { Backoff } from "../connection/backoff.ts";
import type { Store } from "../connection/store.ts";
import { type EndSignal, hasCode, isRetryable, OperationContext } from "../context/operation-context.ts";
import { deleteOp, isCreatedAt, putOp, rangeAt, rangeRequest } from "../kv/requests.ts";
import { isRefusal, outcomeUnknown } from "./errors.ts";
import { inferOutcome } from "./infer-outcome.ts";
import type { Session } from "./session.ts";
import { SharedState } from "./shared-state.ts";

/** One guarded write. */
export interface BatchedWrite {
  readonly request: TxnRequest;
  /** Keys that are put beside, once for all steps that want the same, whatever becomes of `request`. */
  readonly marks?: readonly ByteString[];
  /** What one of the marks says; else they are empty. */
  readonly news?: WakeHint | null;
  /** How many steps it counts as towards `MAX_STEPS`; default 1. */
  readonly weight?: number;
}

/** A word in the value of a mark, with those of other steps and spaces between. */
export interface WakeHint {
  readonly mark: ByteString;
  readonly word: ByteString;
}

/** What became of a step. `responses` of the branch taken; null: that answer was lost. */
export interface WriteResult {
  readonly succeeded: boolean;
  readonly revision: number;
  readonly responses: readonly ResponseOp[] | null;
}

interface WriteFootprint {
  readonly bytes: number;
  /** Operations, as the limit counts them. */
  readonly ops: number;
  /** That it writes one by one. */
  readonly keys: readonly ByteString[];
  /** From which it deletes whatever is there. */
  readonly ranges: readonly DeleteRangeRequest[];
}

interface PendingWrite extends WriteFootprint {
  readonly write: BatchedWrite;
  readonly resolve: (result: WriteResult) => void;
  readonly reject: (error: unknown) => void;
}

/** Steps and marks in one transaction, the session's mark, and the operations of the largest step: etcd's limit. */
const MAX_TXN_OPS = 128;
/** Operations of one step. */
export const MAX_OPS_PER_WRITE = 64;
/** Larger batches are nested in groups of this size, because the limit counts only the largest group. */
const GROUP_SIZE = 32;
/** Bounds the size of a response, in which each step may return a message. */
export const MAX_BATCH_WRITES = 256;
const MAX_BATCH_BYTES = 1_000_000;
const OVERHEAD_BYTES = 64;
/** Room comes when somebody sees to it. */
const NO_SPACE_PAUSE_MS = 500;

export class TxnBatcher {
  readonly session: Session;
  readonly #store: Store;
  readonly #prefix: ByteString;
  readonly #slots: number[];
  #pending: PendingWrite[] = [];
  readonly #scheduled = { afterEvent: false, soon: false };

  /**
   * @param prefix keys of what is left behind begin with it
   * @param slots transactions under way at once
   */
  constructor(store: Store, session: Session, prefix: ByteString, slots = 2) {
    this.#store = store;
    this.session = session;
    this.#prefix = prefix;
    this.#slots = Array.from({ length: slots }, (_, slot) => slot);
  }

  /**
   * @param patience of who may give up
   * @throws QuorateError `OUTCOME_UNKNOWN` if the session or the patience ends while it is under way; why, if before: then it
   * is not written
   */
  add(write: BatchedWrite, endSignal?: EndSignal): Promise<WriteResult> {
    return this.#enqueue(write, "afterEvent", endSignal);
  }

  /** As `add`, but waits for the end of the event-loop iteration, because handlers finish in separate microtasks. */
  addLater(write: BatchedWrite): Promise<WriteResult> {
    return this.#enqueue(write, "soon");
  }

  #enqueue(write: BatchedWrite, when: "afterEvent" | "soon", endSignal?: EndSignal): Promise<WriteResult> {
    const { promise, resolve, reject } = Promise.withResolvers<WriteResult>();
    const { bytes, ops, keys, ranges } = footprintOf(write.request);
    const pending: PendingWrite = { write, bytes, ops, keys, ranges, resolve, reject };
    this.#pending.push(pending);
    endSignal?.onEnd((reason) => reject(withdraw(this.#pending, pending) ? reason : outcomeUnknown("it", reason)));
    if (!this.#scheduled[when]) {
      this.#scheduled[when] = true;
      // What a program does in one turn goes together.
      this.#store.clock[when](() => {
        this.#scheduled[when] = false;
        this.#start();
      });
    }
    return promise;
  }

  /**
   * `add` for what is held, and has to be settled somehow: also waits for as long as the store has no room.
   * @throws QuorateError as `add`
   */
  settle(write: BatchedWrite): Promise<WriteResult> {
    return this.addLater(write).catch(async (error: unknown) => {
      if (!hasCode(error, "NO_SPACE")) throw error;
      using ctx = new OperationContext(this.#store.clock, {}, this.session);
      await ctx.sleep(NO_SPACE_PAUSE_MS);
      return await this.settle(write);
    });
  }

  /**
   * Deletes a key of the session's own if it is the one that was created at a revision. Never rejects: what the store does
   * not take with its marks, as when it has no room, is deleted as soon as it can be, or ends with the session.
   */
  async discard(key: ByteString, createRevision: number, marks: readonly ByteString[] = []): Promise<void> {
    const request = { compare: [isCreatedAt(key, createRevision)], success: [deleteOp(key)], failure: [] };
    await this.add({ request, marks }).catch(() => void this.session.writes.discard(key, createRevision));
  }

  #start(): void {
    while (this.#pending.length > 0) {
      const slot = this.#slots.shift();
      if (slot === undefined) return;
      const batch = this.#takeBatch();
      void this.#run(batch, slot).finally(() => {
        this.#slots.push(slot);
        this.#start();
      });
    }
  }

  /** The first that fit together: no key is written twice in a transaction, and none overtakes one that waits. */
  #takeBatch(): readonly PendingWrite[] {
    const written = new Set<ByteString>();
    const batchWakeKeys = new Set<ByteString>();
    const deletedRanges: DeleteRangeRequest[] = [];
    let bytes = 0;
    let maxOps = 0;
    let count = 0;
    let weight = 0;
    for (const pending of this.#pending) {
      const { marks = [] } = pending.write;
      maxOps = Math.max(maxOps, pending.ops);
      bytes += pending.bytes;
      weight += pending.write.weight ?? 1;
      if (count > 0) {
        const newWakeKeys = marks.filter((key) => !batchWakeKeys.has(key)).length;
        const width = Math.min(count + 1, Math.ceil((count + 1) / GROUP_SIZE) + GROUP_SIZE);
        if (
          weight > MAX_BATCH_WRITES ||
          width + batchWakeKeys.size + newWakeKeys + 1 + maxOps > MAX_TXN_OPS ||
          bytes > MAX_BATCH_BYTES
        )
          break;
        if (
          marks.some((key) => written.has(key)) ||
          pending.keys.some((key) => written.has(key) || batchWakeKeys.has(key))
        )
          break;
        if (
          containsAnyKey(deletedRanges, pending.keys) ||
          containsAnyKey(deletedRanges, marks) ||
          containsAnyKey(pending.ranges, written)
        )
          break;
      }
      count += 1;
      deletedRanges.push(...pending.ranges);
      for (const key of pending.keys) written.add(key);
      for (const key of marks) batchWakeKeys.add(key);
    }
    return this.#pending.splice(0, count);
  }

  async #run(batch: readonly PendingWrite[], slot: number): Promise<void> {
    const { session } = this;
    const wakeKeys = new Map(
      batch.flatMap(({ write }) => write.marks ?? []).map((key): [ByteString, ByteString[]] => [key, []]),
    );
    for (const { write } of batch) if (write.news) wakeKeys.get(write.news.mark)?.push(write.news.word);
    const writes = batch.map(({ write }): RequestOp => ({ type: "txn", request: write.request }));
    const isGrouped = writes.length > GROUP_SIZE + 1;
    const success = [
      ...(isGrouped ? grouped(writes) : writes),
      ...[...wakeKeys].map(([key, names]) => putOp(key, names.join(" "))),
    ];
    const marker = { key: `${this.#prefix}${session.id.toString(16)}.${slot}`, value: `${session.nextNumber()}` };
    let sent = false;
    try {
      session.assertHeld();
      sent = true;
      const settled = await session.writes.transact({ compare: [], success, failure: [] }, marker);
      const { revision } = settled;
      const responses = isGrouped
        ? settled.responses?.flatMap((groupResponse) =>
            groupResponse.type === "txn" ? groupResponse.result.responses : [],
          )
        : settled.responses;
      for (const [index, pending] of batch.entries()) {
        const response = responses?.[index];
        if (response?.type === "txn") {
          pending.resolve({ succeeded: response.result.succeeded, revision, responses: response.result.responses });
        } else {
          // The transaction was applied: a failed read must neither repeat it nor pass for a rejection.
          await this.#resolveBranch(pending, revision).catch((error: unknown) =>
            pending.reject(outcomeUnknown("a write", error)),
          );
        }
      }
    } catch (error) {
      if (batch.length > 1 && session.check() && isRefusal(error)) {
        // For one of them, perhaps.
        const middle = batch.length >> 1;
        await this.#run(batch.slice(0, middle), slot);
        return await this.#run(batch.slice(middle), slot);
      }
      const reason = sent && !session.check() ? outcomeUnknown("the session's last write", error) : error;
      for (const pending of batch) pending.reject(reason);
    }
  }

  /**
   * Reads, however long it takes: what a session holds must not be forgotten because an answer was late.
   * @throws QuorateError when the session ends, or if no time helps
   */
  async read(request: RangeRequest): Promise<readonly KeyValue[]> {
    return rangeAt(await this.readAll([{ type: "range", request }]), 0).kvs;
  }

  /** `read` of several ranges, all of one revision. */
  async readAll(success: readonly RequestOp[]): Promise<readonly ResponseOp[]> {
    using ctx = new OperationContext(this.#store.clock, {}, this.session);
    const backoff = new Backoff(this.#store.random);
    for (;;) {
      try {
        return (await ctx.race(this.#store.txn({ compare: [], success, failure: [] }, ctx.callOptions()))).responses;
      } catch (error) {
        ctx.throwIfDone();
        if (!isRetryable(error)) throw error;
        await ctx.sleep(backoff.next());
      }
    }
  }

  /** The transaction was made, and its answer lost: which branch was it? One that can't be known harms no other. */
  async #resolveBranch({ write: { request }, resolve, reject }: PendingWrite, revision: number): Promise<void> {
    try {
      resolve({ succeeded: await this.#conditionsHeld(request, revision - 1), revision, responses: null });
    } catch (error) {
      if (!hasCode(error, "COMPACTED")) throw error;
      const succeeded = await inferOutcome(request, revision, (range) => this.read(range));
      if (succeeded === null) reject(outcomeUnknown("a write whose history was compacted", error));
      else resolve({ succeeded, revision, responses: null });
    }
  }

  /** Whether all conditions held at a revision. @throws QuorateError `COMPACTED` */
  async #conditionsHeld({ compare }: TxnRequest, revision: number): Promise<boolean> {
    for (const condition of compare) if (!(await this.#conditionHeld(condition, revision))) return false;
    return true;
  }

  async #conditionHeld(compare: Compare, revision: number): Promise<boolean> {
    const { key, rangeEnd, result, target } = compare;
    if (result !== CompareResult.equal || (target !== CompareTarget.create && target !== CompareTarget.mod)) {
      throw new QuorateError("BAD_ANSWER", GrpcStatus.internal, "cannot evaluate a write's condition from history");
    }
    const [kv] = await this.read(rangeRequest(key, { rangeEnd, revision, limit: 1, keysOnly: true }));
    return target === CompareTarget.create
      ? (kv?.createRevision ?? 0) === compare.createRevision
      : (kv?.modRevision ?? 0) === compare.modRevision;
  }
}

const shared = new SharedState<TxnBatcher>();

/**
 * One for all who write in a session's name below a prefix. Several would have to take turns, since what they leave behind
 * would be at the same keys.
 */
export function sharedBatcher(store: Store, session: Session, prefix: ByteString): TxnBatcher {
  return shared.get(session, prefix, () => new TxnBatcher(store, session, prefix));
}

/** Takes one out of those that wait. Returns whether it was there. */
export function withdraw<T>(waiting: T[], item: T): boolean {
  const index = waiting.indexOf(item);
  if (index >= 0) waiting.splice(index, 1);
  return index >= 0;
}

function grouped(writes: readonly RequestOp[]): readonly RequestOp[] {
  const groups: RequestOp[] = [];
  for (let index = 0; index < writes.length; index += GROUP_SIZE) {
    groups.push({
      type: "txn",
      request: { compare: [], success: writes.slice(index, index + GROUP_SIZE), failure: [] },
    });
  }
  return groups;
}

/** Whether a key is in one of the ranges. */
function containsAnyKey(ranges: readonly DeleteRangeRequest[], keys: Iterable<ByteString>): boolean {
  if (ranges.length === 0) return false;
  for (const key of keys) if (ranges.some((range) => key >= range.key && key < range.rangeEnd)) return true;
  return false;
}

function footprintOf(request: TxnRequest): WriteFootprint {
  const keys: ByteString[] = [];
  const ranges: DeleteRangeRequest[] = [];
  let bytes = 0;
  const visit = ({ compare, success, failure }: TxnRequest): number => {
    let nested = 0;
    for (const { key, rangeEnd } of compare) bytes += key.length + rangeEnd.length + OVERHEAD_BYTES;
    for (const ops of [success, failure]) {
      for (const op of ops) {
        if (op.type === "txn") nested = Math.max(nested, visit(op.request));
        else if (op.type !== "empty") {
          bytes += op.request.key.length + OVERHEAD_BYTES;
          if (op.type === "put") bytes += op.request.value.length;
          if (op.type === "deleteRange" && op.request.rangeEnd !== "") ranges.push(op.request);
          else if (op.type !== "range") keys.push(op.request.key);
        }
      }
    }
    return Math.max(compare.length, success.length, failure.length) + nested;
  };
  const ops = visit(request);
  return { bytes, ops, keys, ranges };
}
