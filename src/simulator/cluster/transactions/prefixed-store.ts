/**
 * A second store, implemented as a key prefix of the cluster. Two stores can then participate in a transaction, each
 * with its own locks and branches, while a single log records the history of both.
 */

import type {
  CallOptions,
  LeaseGrant,
  LeaseRenewal,
  LeaseState,
  ReadOptions,
  Reply,
  Store,
  StoreState,
  Watch,
  WatchBatch,
  WatchRequest,
} from "../../../client/connection/store.ts";
import { NO_END, prefixEnd } from "../../../client/kv/requests.ts";
import type { Clock, Random } from "../../../environment.ts";
import type {
  ByteString,
  DeleteRangeRequest,
  DeleteRangeResult,
  KeyValue,
  LeaseId,
  PutRequest,
  PutResult,
  RangeRequest,
  RangeResult,
  RequestOp,
  ResponseHeader,
  ResponseOp,
  TxnRequest,
  TxnResult,
} from "../../../shared/wire/kv.ts";

/** The prefix of this store's keys in the cluster. */
export const STORE_PREFIX: ByteString = "annex/";

export class PrefixedStore implements Store {
  readonly clock: Clock;
  readonly random: Random;
  readonly #store: Store;
  readonly #delay: () => Promise<void>;

  /**
   * @param delay adds latency to ranges and transactions, so that calls to the two stores can arrive in either order
   */
  constructor(store: Store, delay: () => Promise<void>) {
    this.#store = store;
    this.#delay = delay;
    this.clock = store.clock;
    this.random = store.random;
  }

  async range(request: RangeRequest, options?: ReadOptions): Promise<Reply<RangeResult>> {
    await this.#delay();
    const result = await this.#store.range(addPrefix(request), options);
    return { ...result, kvs: result.kvs.map(stripPrefix) };
  }

  async put(request: PutRequest, options?: CallOptions): Promise<Reply<PutResult>> {
    const result = await this.#store.put({ ...request, key: STORE_PREFIX + request.key }, options);
    return { ...result, prevKv: result.prevKv === null ? null : stripPrefix(result.prevKv) };
  }

  async deleteRange(request: DeleteRangeRequest, options?: CallOptions): Promise<Reply<DeleteRangeResult>> {
    const result = await this.#store.deleteRange(addPrefix(request), options);
    return { ...result, prevKvs: result.prevKvs.map(stripPrefix) };
  }

  async txn(request: TxnRequest, options?: ReadOptions): Promise<Reply<TxnResult>> {
    await this.#delay();
    const result = await this.#store.txn(addPrefixToTxn(request), options);
    return { ...result, responses: result.responses.map(stripPrefixFromResponse) };
  }

  compact(revision: number, options?: CallOptions): Promise<ResponseHeader> {
    return this.#store.compact(revision, options);
  }

  grantLease(ttlSeconds: number, id?: LeaseId, options?: CallOptions): Promise<LeaseGrant> {
    return this.#store.grantLease(ttlSeconds, id, options);
  }

  revokeLease(id: LeaseId, options?: CallOptions): Promise<void> {
    return this.#store.revokeLease(id, options);
  }

  keepLeaseAlive(id: LeaseId, options?: CallOptions): Promise<LeaseRenewal> {
    return this.#store.keepLeaseAlive(id, options);
  }

  async leaseState(id: LeaseId, withKeys: boolean, options?: CallOptions): Promise<LeaseState> {
    const state = await this.#store.leaseState(id, withKeys, options);
    const keys = state.keys.filter((key) => key.startsWith(STORE_PREFIX)).map((key) => key.slice(STORE_PREFIX.length));
    return { ...state, keys };
  }

  watch(request: WatchRequest, options?: Pick<CallOptions, "signal">): Watch {
    const watch = this.#store.watch(addPrefix(request), options);
    return { ready: watch.ready, [Symbol.asyncIterator]: () => stripPrefixFromBatches(watch) };
  }

  get state(): StoreState {
    return this.#store.state;
  }

  states(): AsyncIterable<StoreState> {
    return this.#store.states();
  }

  /** Does nothing: the underlying store is closed by its owner. */
  async close(): Promise<void> {}

  async [Symbol.asyncDispose](): Promise<void> {}
}

/** Maps a key or range of this store to the cluster's keyspace. */
function addPrefix<T extends { readonly key: ByteString; readonly rangeEnd: ByteString }>(range: T): T {
  const { key, rangeEnd } = range;
  const end = rangeEnd === "" ? "" : rangeEnd === NO_END ? prefixEnd(STORE_PREFIX) : STORE_PREFIX + rangeEnd;
  return { ...range, key: STORE_PREFIX + key, rangeEnd: end };
}

function addPrefixToTxn({ compare, success, failure }: TxnRequest): TxnRequest {
  return { compare: compare.map(addPrefix), success: success.map(addPrefixToOp), failure: failure.map(addPrefixToOp) };
}

function addPrefixToOp(op: RequestOp): RequestOp {
  switch (op.type) {
    case "range":
      return { ...op, request: addPrefix(op.request) };
    case "put":
      return { ...op, request: { ...op.request, key: STORE_PREFIX + op.request.key } };
    case "deleteRange":
      return { ...op, request: addPrefix(op.request) };
    case "txn":
      return { ...op, request: addPrefixToTxn(op.request) };
    case "empty":
      return op;
  }
}

function stripPrefix(kv: KeyValue): KeyValue {
  return { ...kv, key: kv.key.slice(STORE_PREFIX.length) };
}

function stripPrefixFromResponse(response: ResponseOp): ResponseOp {
  switch (response.type) {
    case "range":
      return { ...response, result: { ...response.result, kvs: response.result.kvs.map(stripPrefix) } };
    case "put": {
      const { prevKv } = response.result;
      return { ...response, result: { prevKv: prevKv === null ? null : stripPrefix(prevKv) } };
    }
    case "deleteRange":
      return { ...response, result: { ...response.result, prevKvs: response.result.prevKvs.map(stripPrefix) } };
    case "txn":
      return {
        ...response,
        result: { ...response.result, responses: response.result.responses.map(stripPrefixFromResponse) },
      };
  }
}

async function* stripPrefixFromBatches(watch: Watch): AsyncGenerator<WatchBatch> {
  for await (const { revision, events } of watch) {
    const own = events.map(({ type, kv, prevKv }) => ({
      type,
      kv: stripPrefix(kv),
      prevKv: prevKv && stripPrefix(prevKv),
    }));
    yield { revision, events: own };
  }
}
