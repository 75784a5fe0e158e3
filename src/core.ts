/**
 * `quorate/core` is the client library without Node APIs, for browsers, edge runtimes and workers. You supply the
 * transport: your own `Store`, or a `Dialler` for `RemoteStore`. On Node, use `connect` from `quorate` instead.
 *
 * @example
 * ```ts
 * import { Quorate, RemoteStore } from "quorate/core";
 *
 * const store = new RemoteStore({ diallers: [overMyGateway], clock, random });
 * await using q = new Quorate(store);
 * await q.kv.put("config/rate", "100");
 * ```
 *
 * @packageDocumentation
 */

export type { Channel, ChannelCall, Dialler, OutboundStream, StreamEvents } from "./client/connection/channel.ts";
export { CallFailure } from "./client/connection/channel.ts";
export type { RemoteStoreOptions } from "./client/connection/remote/options.ts";
export type {
  LeaseGrant,
  LeaseRenewal,
  LeaseState,
  Reply,
  WatchBatch,
  WatchCall,
  WatchRequest,
} from "./client/connection/store.ts";
export * from "./library.ts";
export {
  type ByteString,
  type Compare,
  CompareResult,
  CompareTarget,
  type DeleteRangeRequest,
  type DeleteRangeResult,
  type KeyValue,
  type LeaseId,
  type PutRequest,
  type PutResult,
  type RangeRequest,
  type RangeResult,
  type RequestOp,
  type ResponseHeader,
  type ResponseOp,
  SortOrder,
  SortTarget,
  type TxnRequest,
  type TxnResult,
  type WatchEvent,
} from "./shared/wire/kv.ts";
export type { Method } from "./shared/wire/methods.ts";
