/** Which queues, or types of tasks, there are: their names are found by leaping from one to the next. */

import { textOf } from "../../shared/wire/byte-string.ts";
import type { CallOptions, Store } from "../connection/store.ts";
import { OperationContext } from "../context/operation-context.ts";
import { prefixEnd, rangeRequest } from "../kv/requests.ts";

/** Names of all of a kind that have any keys, in the order of bytes; one round trip each. */
export async function* listNames(
  store: Store,
  kind: "queue" | "task" | "topic",
  options?: CallOptions,
): AsyncGenerator<string, void, undefined> {
  using ctx = new OperationContext(store.clock, options);
  const prefix = `${kind}/`;
  const rangeEnd = prefixEnd(prefix);
  for (let from = prefix; ; ) {
    const request = rangeRequest(from, { rangeEnd, limit: 1, keysOnly: true });
    const key = (await ctx.race(store.range(request, ctx.callOptions()))).kvs[0]?.key;
    if (key === undefined) return;
    const end = key.indexOf("//", prefix.length);
    // Somebody else's key.
    if (end < 0) {
      from = `${key}\0`;
      continue;
    }
    yield textOf(key.slice(prefix.length, end));
    from = prefixEnd(key.slice(0, end + 2));
  }
}
