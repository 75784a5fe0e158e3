/**
 * Reads the objects of one kind. A role that may not list them all gets those that its permissions cover.
 * Each read throws `PERMISSION_DENIED` if there can be none.
 */

import { hasCode, OperationContext } from "../client/context/operation-context.ts";
import { surveyOwnership } from "../client/coordination/partitions/ownership.ts";
import { hasKeys, readableNames } from "../client/kv/list-names.ts";
import { prefixEnd, rangeRequest } from "../client/kv/requests.ts";
import { MAX_NAMES } from "../client/telemetry/instruments.ts";
import type { CallOptions, Store } from "../index.ts";
import type { ByteString, KeyValue } from "../shared/wire/kv.ts";
import type { CheckContext } from "./context.ts";

interface Keys {
  readonly kvs: readonly KeyValue[];
  readonly more: boolean;
}

export async function* listReadable(store: Store, kind: string, call: CallOptions): AsyncGenerator<string> {
  using ctx = new OperationContext(store.clock, call);
  yield* readableNames(store, kind, ctx);
}

/** Returns the first keys under a prefix, in order. */
export async function readReadable(
  prefix: ByteString,
  { limit, keysOnly = false }: { readonly limit: number; readonly keysOnly?: boolean },
  { q: { store }, call }: CheckContext,
): Promise<Keys> {
  const read = (key: ByteString, rangeEnd: ByteString): Promise<Keys> =>
    store.range(rangeRequest(key, { rangeEnd, keysOnly, limit, maxCount: 0 }), call);
  const end = prefixEnd(prefix);
  try {
    return await read(prefix, end);
  } catch (error) {
    if (!hasCode(error, "PERMISSION_DENIED")) throw error;
    const granted = (await store.grantedRanges?.(call)) ?? [];
    const kvs: KeyValue[] = [];
    let from = prefix;
    for (const { key, rangeEnd } of granted.toSorted((a, b) => (a.key < b.key ? -1 : 1))) {
      // Permissions can overlap.
      const [start, stop] = [key > from ? key : from, rangeEnd === "\0" || rangeEnd > end ? end : rangeEnd];
      if (start >= stop) continue;
      const page = await read(start, stop);
      if (kvs.push(...page.kvs) > limit || page.more) return { kvs: kvs.slice(0, limit), more: true };
      from = stop;
    }
    if (from === prefix) throw error;
    return { kvs, more: false };
  }
}

export async function surveyPartitions(context: CheckContext): ReturnType<typeof surveyOwnership> {
  const [{ store }, { call }] = [context.q, context];
  const permitted: string[] = [];
  if (!(await mayListAll("partitions", context)))
    for await (const name of listReadable(store, "partitions", call)) if (permitted.push(name) > MAX_NAMES) break;
  return await surveyOwnership(store, call, permitted);
}

export async function mayListAll(kind: string, { q, call }: CheckContext): Promise<boolean> {
  try {
    await hasKeys(q.store, `${kind}/`, call);
    return true;
  } catch (error) {
    if (hasCode(error, "PERMISSION_DENIED")) return false;
    throw error;
  }
}
