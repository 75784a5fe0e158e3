/** Reads several keys or ranges at one revision, and returns the results by name or by key instead of by position. */
import type { ByteString, Compare, KeyValue, RequestOp, ResponseOp } from "../../shared/wire/kv.ts";
import type { ReadOptions, Store } from "../connection/store.ts";
import { OperationContext } from "../context/operation-context.ts";
import { getOp, prefixEnd, rangeAt } from "./requests.ts";

type Range = ReturnType<typeof rangeAt>;

/** Range operations by name. A value may also be a list or a record of such, to any depth. */
export type Reads = RequestOp | readonly Reads[] | { readonly [name: string]: Reads };

/** The results of `Reads`, in the same shape. */
export type Results<Shape> = Shape extends { readonly type: string }
  ? Range
  : Shape extends readonly (infer Item)[]
    ? readonly Results<Item>[]
    : { readonly [Name in keyof Shape]: Results<Shape[Name]> };

/** Returns the operations of `reads`, for a caller that sends them itself. */
export function opsOf(reads: Reads): RequestOp[] {
  return isOp(reads) ? [reads] : Object.values(reads).flatMap(opsOf);
}

/** Gives the responses to `opsOf(reads)` the shape of `reads`. */
export function resultsOf<const Shape extends Reads>(reads: Shape, responses: readonly ResponseOp[]): Results<Shape> {
  return shapeOf(reads, responses) as Results<Shape>;
}

function shapeOf(reads: Reads, responses: readonly ResponseOp[]): unknown {
  let at = 0;
  const shape = (part: Reads): unknown => {
    if (isOp(part)) return rangeAt(responses, at++);
    if (Array.isArray(part)) return part.map(shape);
    return Object.fromEntries(Object.entries(part).map(([name, each]) => [name, shape(each)]));
  };
  return shape(reads);
}

/** Executes `reads` in one transaction. Without any operation, nothing is sent and `revision` is 0. */
export async function readNamed<const Shape extends Readonly<Record<string, Reads>>>(
  store: Store,
  reads: Shape,
  call: ReadOptions | OperationContext | undefined,
): Promise<Results<Shape> & { readonly revision: number }> {
  const { responses, header } = await send(store, opsOf(reads), call);
  const results: unknown = shapeOf(reads, responses);
  return { ...(results as object), revision: header.revision } as Results<Shape> & { readonly revision: number };
}

/** Reads single keys in one transaction, and returns those that exist. */
export async function readKeys(
  store: Store,
  keys: readonly (ByteString | RequestOp)[],
  call: ReadOptions | OperationContext | undefined,
): Promise<ReadonlyMap<ByteString, KeyValue>> {
  const reads = keys.map((key) => (typeof key === "string" ? getOp(key) : key));
  return byKey((await send(store, reads, call)).responses);
}

/** Returns the keys that the responses of range operations contain. */
export function byKey(responses: readonly ResponseOp[]): ReadonlyMap<ByteString, KeyValue> {
  return new Map(responses.flatMap((_, at) => rangeAt(responses, at).kvs).map((kv) => [kv.key, kv]));
}

/** Reads all keys that start with `prefix`. */
export function getPrefixOp(prefix: ByteString, options: Parameters<typeof getOp>[1] = {}): RequestOp {
  return getOp(prefix, { rangeEnd: prefixEnd(prefix), ...options });
}

function send(
  store: Store,
  success: readonly RequestOp[],
  call: ReadOptions | OperationContext | undefined,
): Promise<{ readonly responses: readonly ResponseOp[]; readonly header: { readonly revision: number } }> {
  // The client adds a read of the first key to an empty transaction, and a restricted role may not read that key.
  if (success.length === 0) return Promise.resolve({ responses: [], header: { revision: 0 } });
  const request = { compare: [] as Compare[], success, failure: [] };
  return call instanceof OperationContext
    ? call.race(store.txn(request, call.callOptions()))
    : store.txn(request, call);
}

function isOp(reads: Reads): reads is RequestOp {
  return typeof (reads as { readonly type?: unknown }).type === "string";
}
