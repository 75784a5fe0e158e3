/** Reads a task type's backlogs and limits by key. */

import { getPrefixOp, readNamed } from "../../../client/kv/multi-read.ts";
import { namePrefix, textOfPart } from "../../../client/kv/names.ts";
import { prefixEnd, rangeRequest } from "../../../client/kv/requests.ts";
import type { ByteString, RequestOp } from "../../../shared/wire/kv.ts";
import { encodeLimitKey, TaskKeys } from "../../tasks/format/task/keys.ts";
import { type KeyOverride, overrideAt } from "../../tasks/store/options/override-format.ts";
import type { Operator } from "../operator.ts";

export interface TaskKeyRow extends KeyOverride {
  readonly key: string;
  /** The number of tasks that wait for admission. */
  readonly backlog: number;
  readonly isLowerBound: boolean;
}

export interface TaskKeyFilter {
  readonly type: string;
  /** Lists the keys that have an override, in place of the largest backlogs. */
  readonly overridden?: boolean;
  readonly after?: string;
}

export interface TaskKeyRows {
  readonly rows: readonly TaskKeyRow[];
  readonly next: string | null;
}

interface KeyPage {
  readonly limitKeys: readonly ByteString[];
  /** The last key that was examined, if more follow. */
  readonly last: ByteString | undefined;
}

/** Backlogs have no index by size, so each page compares this many keys. */
const MAX_COMPARED = 1_000;
const MAX_COUNT = 10_000;
/** etcd allows 128 operations in a transaction. */
const COUNTS_PER_READ = 100;

function countOp(keys: TaskKeys, limitKey: ByteString): RequestOp {
  return getPrefixOp(keys.keyed(limitKey), { countOnly: true, maxCount: MAX_COUNT });
}

function limitKeyOf(key: ByteString, prefix: ByteString): ByteString {
  return key.slice(prefix.length).split("/")[0] ?? "";
}

async function readKeyPage(
  prefix: ByteString,
  from: ByteString | undefined,
  limit: number,
  { q, call }: Operator,
): Promise<KeyPage> {
  const request = rangeRequest(from ?? prefix, { rangeEnd: prefixEnd(prefix), limit, keysOnly: true, maxCount: 0 });
  const { kvs, more } = await q.store.range(request, call);
  const limitKeys = [...new Set(kvs.map(({ key }) => limitKeyOf(key, prefix)))];
  return { limitKeys, last: more ? limitKeys.at(-1) : undefined };
}

async function largestBacklogs(
  keys: TaskKeys,
  after: ByteString | undefined,
  pageSize: number,
  operator: Operator,
): Promise<KeyPage> {
  const from = after && `${keys.backlogMarker(after)}\0`;
  const { limitKeys, last } = await readKeyPage(keys.backlogMarker(""), from, MAX_COMPARED, operator);
  const sizes: { limitKey: ByteString; count: number }[] = [];
  for (let start = 0; start < limitKeys.length; start += COUNTS_PER_READ) {
    const batch = limitKeys.slice(start, start + COUNTS_PER_READ);
    const { counts } = await readNamed(
      operator.q.store,
      { counts: batch.map((each) => countOp(keys, each)) },
      operator.call,
    );
    sizes.push(...batch.map((limitKey, at) => ({ limitKey, count: counts[at]?.count ?? 0 })));
  }
  const largest = sizes.filter(({ count }) => count > 0).sort((a, b) => b.count - a.count);
  const paused = after === undefined ? await pausedKeys(keys, pageSize, operator) : [];
  return { limitKeys: [...new Set([...largest.slice(0, pageSize).map(({ limitKey }) => limitKey), ...paused])], last };
}

/** A paused key is listed even without a backlog, so that its pause is seen and can be ended. */
async function pausedKeys(keys: TaskKeys, pageSize: number, { q, call }: Operator): Promise<ByteString[]> {
  const range = { rangeEnd: prefixEnd(keys.overrides), limit: MAX_COMPARED, maxCount: 0 };
  const { kvs } = await q.store.range(rangeRequest(keys.overrides, range), call);
  const paused = kvs.filter((kv) => overrideAt([kv], q.store.clock.wallClock()).pausedUntil !== undefined);
  return paused.slice(0, pageSize).map(({ key }) => limitKeyOf(key, keys.overrides));
}

export async function readKeyBacklogs(
  { type, overridden = false, after }: TaskKeyFilter,
  pageSize: number,
  operator: Operator,
): Promise<TaskKeyRows> {
  const { store } = operator.q;
  const keys = new TaskKeys(namePrefix("task", type));
  const cursor = after && encodeLimitKey(after);
  const { limitKeys, last } = await (overridden
    ? readKeyPage(keys.overrides, cursor && prefixEnd(keys.override(cursor)), 2 * pageSize, operator)
    : largestBacklogs(keys, cursor, pageSize, operator));
  const reads = {
    found: limitKeys.map((each) => ({ backlog: countOp(keys, each), override: getPrefixOp(keys.override(each)) })),
  };
  const { found } = await readNamed(store, reads, operator.call);
  const rows = found.map(({ backlog, override }, at) => ({
    key: textOfPart(limitKeys[at] ?? ""),
    backlog: backlog.count,
    isLowerBound: backlog.count === MAX_COUNT,
    ...overrideAt(override.kvs, store.clock.wallClock()),
  }));
  return { rows, next: last === undefined ? null : textOfPart(last) };
}
