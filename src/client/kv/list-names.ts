/** Lists the queues, task types, topics or saga types in a store by skipping from one name's key prefix to the next. */

import { byteStringOfText, textOf } from "../../shared/wire/byte-string.ts";
import type { ByteString } from "../../shared/wire/kv.ts";
import type { CallOptions, DatabaseServer, GrantedRange, Store } from "../connection/store.ts";
import { hasCode, OperationContext } from "../context/operation-context.ts";
import { prefixEnd, prefixRange, rangeRequest } from "./requests.ts";

export async function hasKeys(store: Store, prefix: ByteString, options?: CallOptions): Promise<boolean> {
  const first = rangeRequest(prefix, { rangeEnd: prefixEnd(prefix), keysOnly: true, limit: 1, maxCount: 0 });
  return (await store.range(first, options)).kvs.length > 0;
}

/**
 * Yields every name of the given kind that has at least one key, in byte order. Except on PostgreSQL, each name costs one round trip.
 * @param ignored matches the keys that do not count, after their name's prefix
 */
export async function* listNames(
  store: Store,
  kind: string,
  options?: CallOptions,
  after?: string,
  ignored?: RegExp,
): AsyncGenerator<string, void, undefined> {
  using ctx = new OperationContext(store.clock, options);
  const prefix = `${kind}/`;
  const key = after === undefined ? prefix : prefixEnd(`${prefix}${byteStringOfText(after)}//`);
  yield* namesIn(store, prefix, { key, rangeEnd: prefixEnd(prefix) }, ctx, ignored);
}

/**
 * Like `listNames`, but a user who may not read all names gets those whose keys its roles let it read.
 * @throws QuorateError `PERMISSION_DENIED` if there can be none, or if the client has no username by which to find its roles
 */
export async function* readableNames(
  store: Store,
  kind: string,
  ctx: OperationContext,
): AsyncGenerator<string, void, undefined> {
  const prefix = `${kind}/`;
  const all = prefixRange(prefix);
  try {
    return yield* namesIn(store, prefix, all, ctx);
  } catch (error) {
    if (!hasCode(error, "PERMISSION_DENIED")) throw error;
    const ranges = joinedWithin(all, (await store.grantedRanges?.(ctx.callOptions())) ?? []);
    if (ranges.length === 0) throw error;
    for (const range of ranges) {
      for await (const name of namesIn(store, prefix, range, ctx)) {
        const own = prefixRange(`${prefix}${byteStringOfText(name)}//`);
        if (range.key <= own.key && own.rangeEnd <= range.rangeEnd) yield name;
      }
    }
  }
}

/** Returns the parts of `ranges` within `all`, in order, and joins those that touch. */
function joinedWithin(all: GrantedRange, ranges: readonly GrantedRange[]): GrantedRange[] {
  const joined: { key: ByteString; rangeEnd: ByteString }[] = [];
  for (const range of ranges.toSorted((a, b) => (a.key < b.key ? -1 : 1))) {
    const key = range.key > all.key ? range.key : all.key;
    const rangeEnd = range.rangeEnd === "\0" || range.rangeEnd > all.rangeEnd ? all.rangeEnd : range.rangeEnd;
    const last = joined.at(-1);
    if (key >= rangeEnd) continue;
    if (last === undefined || key > last.rangeEnd) joined.push({ key, rangeEnd });
    else if (rangeEnd > last.rangeEnd) last.rangeEnd = rangeEnd;
  }
  return joined;
}

async function* namesIn(
  store: Store,
  prefix: ByteString,
  { key: first, rangeEnd }: GrantedRange,
  ctx: OperationContext,
  ignored?: RegExp,
): AsyncGenerator<string, void, undefined> {
  const read = async (from: ByteString): ReturnType<DatabaseServer["firstKeys"]> => {
    if (store.databaseServer !== undefined && ignored === undefined)
      return await store.databaseServer.firstKeys({ key: from, rangeEnd }, prefix.length, ctx.callOptions());
    const request = rangeRequest(from, { rangeEnd, limit: 1, keysOnly: true, maxCount: 0 });
    const { kvs } = await store.range(request, ctx.callOptions());
    return { keys: kvs.map(({ key }) => key), more: kvs.length > 0 };
  };
  for (let from = first; from < rangeEnd;) {
    const { keys, more } = await ctx.race(read(from));
    for (const key of keys) {
      const end = key.indexOf("//", prefix.length);
      // This library writes no key without that separator.
      if (end < 0 || ignored?.test(key.slice(end + 2))) {
        from = `${key}\0`;
        continue;
      }
      // An empty name is not valid, so another program wrote that key too.
      if (end > prefix.length) yield textOf(key.slice(prefix.length, end));
      from = prefixEnd(key.slice(0, end + 2));
    }
    if (!more) return;
  }
}
