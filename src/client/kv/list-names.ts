/** Lists the queues, task types, topics or saga types in a store by skipping from one name's key prefix to the next. */

import { byteStringOfText, textOf } from "../../shared/wire/byte-string.ts";
import type { CallOptions, Store } from "../connection/store.ts";
import { OperationContext } from "../context/operation-context.ts";
import { prefixEnd, rangeRequest } from "./requests.ts";

/**
 * Yields every name of the given kind that has at least one key, in byte order. Each name costs one round trip.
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
  const rangeEnd = prefixEnd(prefix);
  for (let from = after === undefined ? prefix : prefixEnd(`${prefix}${byteStringOfText(after)}//`); ; ) {
    const request = rangeRequest(from, { rangeEnd, limit: 1, keysOnly: true, maxCount: 0 });
    const key = (await ctx.race(store.range(request, ctx.callOptions()))).kvs[0]?.key;
    if (key === undefined) return;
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
}
