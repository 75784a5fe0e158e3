/** Reads how many partitions have an owner and which are failing, for the metrics and the dashboard. It needs no running owner, and never writes. */
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { textOf } from "../../../shared/wire/byte-string.ts";
import type { CallOptions, Store } from "../../connection/store.ts";
import { OperationContext } from "../../context/operation-context.ts";
import { getPrefixOp, readNamed } from "../../kv/multi-read.ts";
import { getOp, prefixEnd, rangeRequest } from "../../kv/requests.ts";
import { MAX_NAMES } from "../../telemetry/instruments.ts";
import { decodeFailures, partitionsLayout } from "./layout.ts";
import { MAX_PARTITIONS } from "./options.ts";

/** One set of partitions, at one revision. */
export interface Ownership {
  readonly name: string;
  readonly count: number;
  readonly unowned: number;
  /** The running calls of `own()`. */
  readonly members: number;
  /** By partition. The error is "" if it was not stored. */
  readonly failures: ReadonlyMap<number, { readonly member: string; readonly error: string }>;
}

const PREFIX = "partitions/";
const PAGE_SIZE = 100;
const MAX_FAILING_MEMBERS = 256;

/** Makes one request, which returns one key, and one for each failing member. Returns null if the name has no valid count. */
export async function readOwnership(
  store: Store,
  name: string,
  call: CallOptions | OperationContext,
): Promise<Ownership | null> {
  const layout = partitionsLayout(name);
  const counting = { countOnly: true, maxCount: MAX_PARTITIONS };
  const reads = {
    stored: getOp(layout.count),
    owners: getPrefixOp(layout.owners, counting),
    members: getPrefixOp(layout.members, counting),
    failing: getPrefixOp(layout.failing, { limit: MAX_FAILING_MEMBERS, maxCount: 0 }),
  };
  const { stored, owners, members, failing } = await readNamed(store, reads, call);
  const count = Number(stored.kvs[0]?.value);
  if (!Number.isInteger(count) || count < 1 || count > MAX_PARTITIONS) return null;
  const failures = new Map<number, { member: string; error: string }>();
  for (const { key, value } of failing.kvs) {
    const member = key.slice(layout.failing.length);
    for (const [partition, error] of decodeFailures(value, count)) failures.set(partition, { member, error });
  }
  return { name, count, unowned: Math.max(0, count - owners.count), members: members.count, failures };
}

/**
 * Reads up to `MAX_NAMES` sets, and leaves out those that the client's role may not read.
 * @param known names to read first, and even if the role may not list names
 */
export async function surveyOwnership(
  store: Store,
  options: CallOptions,
  known: Iterable<string> = [],
): Promise<{ readonly sets: readonly Ownership[]; readonly isTruncated: boolean }> {
  using ctx = new OperationContext(store.clock, options);
  const listed = await listSets(store, ctx, MAX_NAMES).catch(nullIfDenied);
  const names = [...new Set([...known, ...(listed?.names ?? [])])];
  const reads = names.slice(0, MAX_NAMES).map((name) => readOwnership(store, name, ctx).catch(nullIfDenied));
  const sets = (await Promise.all(reads)).filter((set) => set !== null);
  return { sets, isTruncated: names.length > MAX_NAMES || listed?.more === true };
}

/**
 * Lists the names of the sets, and stops after about `limit` names or pages. An application can have its own keys under
 * the prefix, and `listNames` would make a request for each of them.
 */
export async function listSets(
  store: Store,
  ctx: OperationContext,
  limit: number,
): Promise<{ names: string[]; more: boolean }> {
  const names: string[] = [];
  let from = PREFIX;
  for (let pages = 0; pages <= limit && names.length <= limit; pages++) {
    const request = rangeRequest(from, { rangeEnd: prefixEnd(PREFIX), limit: PAGE_SIZE, keysOnly: true, maxCount: 0 });
    const { kvs, more } = await ctx.race(store.range(request, ctx.callOptions()));
    for (const { key } of kvs) {
      const end = key.indexOf("//", PREFIX.length);
      if (end > PREFIX.length && key.slice(end) === "//count") names.push(textOf(key.slice(PREFIX.length, end)));
      // The count is a set's first key, so the next page can skip the others.
      from = end < 0 ? `${key}\0` : prefixEnd(key.slice(0, end + 2));
    }
    if (!more) return { names, more };
  }
  return { names, more: true };
}

function nullIfDenied(error: unknown): null {
  if (error instanceof QuorateError && error.status === GrpcStatus.permissionDenied) return null;
  throw error;
}
