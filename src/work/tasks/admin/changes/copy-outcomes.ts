/** Writes a blocked task's copies of its dependencies' outcomes (`../../format/task/outcome-copy.ts`). */

import { hasCode, type OperationContext } from "../../../../client/context/operation-context.ts";
import { comparison, getOp, prefixRange, putOp, rangeAt, rangeRequest } from "../../../../client/kv/requests.ts";
import type { ByteString, Compare, RequestOp } from "../../../../shared/wire/kv.ts";
import { batchesOf } from "../../../storage/bulk.ts";
import { CHUNK_BYTES } from "../../../storage/chunks.ts";
import { commitShared } from "../../../storage/shared-commits.ts";
import { keysOf } from "../../format/child-outcome.ts";
import { generationOf, splitValue } from "../../format/task/large-value.ts";
import {
  copiesOf,
  copyKey,
  type Dependant,
  type FinalRecord,
  putCopyOp,
  putOnceOp,
  sourceOf,
  textToShare,
  withoutResult,
} from "../../format/task/outcome-copy.ts";
import type { TaskReference } from "../../format/task/record.ts";
import { readSeparate, sightings } from "../../store/outcome.ts";
import { commit } from "../../store/stored-task.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";

/** The copies in one write, and the results that one task shares at a time. */
const COPIES_PER_WRITE = 32;
/** Bounds the memory for large results. */
const MAX_RESULTS_IN_FLIGHT = 4;

export interface BlockedDependant extends Dependant {
  /** The modification revision of the key that lists the dependencies. */
  readonly revision: number;
}

export interface FinishedDependency extends TaskReference {
  readonly position: number;
  readonly record: FinalRecord;
}

export class OutcomeCopier {
  readonly #typeContext: TaskTypeContext;
  readonly #onError: (error: unknown) => void;
  /** The results that are being shared, by source. Each resolves with the record for the copies. */
  readonly #sharing = new Map<ByteString, Promise<FinalRecord>>();
  readonly #inFlight: Promise<unknown>[] = Array.from({ length: MAX_RESULTS_IN_FLIGHT }, () => Promise.resolve());

  /** @param onError gets the errors that no retry would fix. The dependant then reads the dependency itself. */
  constructor(typeContext: TaskTypeContext, onError: (error: unknown) => void) {
    this.#typeContext = typeContext;
    this.#onError = onError;
  }

  /** Returns the last operations instead of committing them, so that they can share the task's release. */
  async copy(
    task: BlockedDependant,
    finished: readonly FinishedDependency[],
    ctx: OperationContext,
  ): Promise<readonly RequestOp[]> {
    const copies = copiesOf(this.#typeContext.keys, task);
    const prepare = async (dependency: FinishedDependency): Promise<RequestOp> => {
      const source = sourceOf(dependency, sightings.get(dependency.record)?.writtenAt ?? 0);
      return putCopyOp(copies, dependency.position, source, await this.#share(source, dependency, ctx));
    };
    const ops: RequestOp[] = [];
    for (const batch of batchesOf(finished, COPIES_PER_WRITE)) ops.push(...(await Promise.all(batch.map(prepare))));
    const batches = [...batchesOf(ops, COPIES_PER_WRITE)];
    const last = batches.pop() ?? [];
    for (const batch of batches) await this.commit(task, batch, ctx);
    return last;
  }

  /** Writes nothing if the task is no longer blocked. */
  async commit(
    { id, revision }: BlockedDependant,
    success: readonly RequestOp[],
    ctx: OperationContext,
  ): Promise<void> {
    const compare = [comparison(this.#typeContext.keys.blocked(id), { modRevision: revision })];
    if (success.length > 0) await this.#commitShared(compare, success, ctx);
  }

  /** Returns a test for whether the dependency at a position has a copy of its success. */
  async readSuccesses(task: Dependant, ctx: OperationContext): Promise<(position: number) => boolean> {
    const { store, keys } = this.#typeContext;
    const copies = copiesOf(keys, task);
    const request = rangeRequest(copies, { rangeEnd: prefixRange(copies).rangeEnd, keysOnly: true });
    const found = new Set((await ctx.race(store.range(request, ctx.callOptions()))).kvs.map(({ key }) => key));
    return (position) => found.has(copyKey(copies, position, "done"));
  }

  async #commitShared(
    compare: readonly Compare[],
    success: readonly RequestOp[],
    ctx: OperationContext,
  ): Promise<void> {
    const request = { compare, success, failure: [] };
    await ctx.race(commitShared(this.#typeContext.store, { request, wakeKeys: [] }, ctx));
  }

  /** Stores the result once for all dependants, unless it is small. Returns the record for their copies. */
  async #share(source: ByteString, dependency: FinishedDependency, ctx: OperationContext): Promise<FinalRecord> {
    let sharing = this.#sharing.get(source);
    if (sharing !== undefined) return await sharing;
    const { record } = dependency;
    const text = textToShare(record);
    if (text !== undefined) sharing = this.#shareInline(source, record, text, ctx);
    else if (record.state === "done" && record.apart === true)
      sharing = this.#queueLarge(source, dependency, ctx).then(() => record);
    else return record;
    this.#sharing.set(source, sharing);
    return await sharing.finally(() => this.#sharing.delete(source));
  }

  async #shareInline(
    source: ByteString,
    record: FinalRecord,
    text: ByteString,
    ctx: OperationContext,
  ): Promise<FinalRecord> {
    const put = putOnceOp(this.#typeContext.keys.resultCopies + source, text);
    try {
      await this.#commitShared([], [put, this.#markUsedOp(source)], ctx);
      return withoutResult(record);
    } catch (error) {
      // The key names both types and the dependency's ID, so it can exceed PostgreSQL's limit although theirs fit.
      if (hasCode(error, "REQUEST_TOO_LARGE")) return record;
      throw error;
    }
  }

  /** The time of use keeps the sweeper from deleting a result before an outcome refers to it. */
  #markUsedOp(source: ByteString): RequestOp {
    const { store, keys } = this.#typeContext;
    return putOp(keys.resultCopyUses + source, String(Math.round(store.clock.wallClock())));
  }

  #queueLarge(source: ByteString, dependency: FinishedDependency, ctx: OperationContext): Promise<void> {
    const copying = Promise.resolve(this.#inFlight.shift())
      .then(() => this.#copyLarge(source, dependency, ctx))
      .catch((error: unknown) => {
        if (!hasCode(error, "TASK_UNKNOWN", "REQUEST_TOO_LARGE", "PERMISSION_DENIED")) throw error;
        if (!hasCode(error, "TASK_UNKNOWN")) this.#onError(error);
      });
    this.#inFlight.push(copying.catch(() => undefined));
    return copying;
  }

  /** Copies a result that is not in its record. */
  async #copyLarge(source: ByteString, dependency: FinishedDependency, ctx: OperationContext): Promise<void> {
    const { store, keys } = this.#typeContext;
    const [key, used] = [keys.resultCopies + source, keys.resultCopyUses + source];
    const success = [getOp(key, { keysOnly: true }), this.#markUsedOp(source)];
    const { responses, header } = await ctx.race(store.txn({ compare: [], success, failure: [] }, ctx.callOptions()));
    if (rangeAt(responses, 0).kvs.length > 0) return;
    const { id, record } = dependency;
    const original = keysOf(dependency).result(id);
    const text = await ctx.race(readSeparate(store, original, id, sightings.get(record), ctx.callOptions()));
    // Every writer has the same text, so they can share a generation.
    const { head, chunks } = splitValue(key, text, generationOf(0n), CHUNK_BYTES);
    const isUnswept: Compare[] = [
      comparison(used, { createRevision: 0 }, ">"),
      comparison(used, { createRevision: header.revision + 1 }, "<"),
    ];
    for (const [at, value] of [...chunks, [key, head] as const]) {
      await commit(this.#typeContext, [{ compare: isUnswept, success: [putOp(at, value)], wakeKeys: [] }], ctx);
    }
  }
}
