/**
 * Stores three-phase commit records in a key-value store. Like a branch's key, a record's key omits the participant
 * name. A process that sees a branch therefore also sees its record, regardless of the name under which it registered
 * the store.
 */

import type { CallOptions, Store } from "../../client/connection/store.ts";
import { OperationContext } from "../../client/context/operation-context.ts";
import { pagesFrom } from "../../client/kv/range-pages.ts";
import { comparison, deleteOp, isAbsent, prefixEnd, putOp, rangeRequest } from "../../client/kv/requests.ts";
import type { RequestOp } from "../../shared/wire/kv.ts";
import type { TransactionName, TransactionRecords } from "../participant.ts";
import { inBatches, RecordBatches, type Replacement } from "../record-batches.ts";
import { RECORDS, recordKey } from "./layout.ts";

const CONCURRENT_WRITES = 2;
const PAGE_SIZE = 1_000;

export class StoreRecords implements TransactionRecords {
  readonly #store: Store;
  readonly #batches: RecordBatches;

  constructor(store: Store) {
    this.#store = store;
    this.#batches = new RecordBatches(store.clock, CONCURRENT_WRITES, async (batch, call) => {
      const { responses } = await store.txn({ compare: [], success: batch.map(replaceOp), failure: [] }, call);
      return responses.map((response) => response.type === "txn" && response.result.succeeded);
    });
  }

  /** Does nothing, because a key-value store needs no setup to hold records. */
  async ready(): Promise<void> {}

  async read(transaction: TransactionName, call: CallOptions): Promise<string | null> {
    const { kvs } = await this.#store.range(rangeRequest(recordKey(transaction)), call);
    return kvs[0]?.value ?? null;
  }

  replace(transaction: TransactionName, expected: string | null, next: string, call: CallOptions): Promise<boolean> {
    return this.#batches.replace({ transaction, expected, next }, call);
  }

  async delete(transactions: readonly TransactionName[], call: CallOptions): Promise<void> {
    using ctx = new OperationContext(this.#store.clock, call);
    for (const batch of inBatches(transactions)) {
      const success = batch.map((transaction) => deleteOp(recordKey(transaction)));
      await this.#store.txn({ compare: [], success, failure: [] }, ctx.callOptions());
    }
  }

  async list(call: CallOptions): Promise<ReadonlyMap<TransactionName, string>> {
    using ctx = new OperationContext(this.#store.clock, call);
    const records = new Map<TransactionName, string>();
    const request = rangeRequest(RECORDS, { rangeEnd: prefixEnd(RECORDS), limit: PAGE_SIZE });
    for await (const { kvs } of pagesFrom(request, (page) => this.#store.range(page, ctx.callOptions()))) {
      for (const { key, value } of kvs) records.set(key.slice(RECORDS.length), value);
    }
    return records;
  }
}

function replaceOp({ transaction, expected, next }: Replacement): RequestOp {
  const key = recordKey(transaction);
  const compare = [expected === null ? isAbsent(key) : comparison(key, { value: expected })];
  return { type: "txn", request: { compare, success: [putOp(key, next)], failure: [] } };
}
