/**
 * Refuses names and IDs that are too long for a store with a key limit, before anything is written. A message's later
 * keys, such as its claim, can be longer than its first one, and a message whose later key does not fit would stay forever.
 */

import type { CallOptions, KeyLimit, Store } from "../../client/connection/store.ts";
import { OperationContext, tryOnceIfZeroTimeout } from "../../client/context/operation-context.ts";
import { hex } from "../../client/kv/ordered-ids.ts";
import { murmur3 } from "../../client/placement/murmur3.ts";
import { clusterContext } from "../../client/session/cluster-context.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { textOf } from "../../shared/wire/byte-string.ts";
import type { ByteString } from "../../shared/wire/kv.ts";

/** What a user adds to the keys of a queue, task type or topic, by the name that an error gives it. */
export type KeyParts = Readonly<Record<string, string | undefined>>;

/** Exceeds what any layout adds to a name and its parts. The most is 61 bytes, for a message in a group. */
const RESERVED_BYTES = 96;

/**
 * Returns undefined if the keys certainly fit, so that the usual call does not wait.
 * @param prefix the prefix of the queue, task type or topic
 * @param keys for each kind of key, the parts that it contains together
 * @throws QuorateError `REQUEST_TOO_LARGE`
 */
export function checkKeyLengths(
  store: Store,
  prefix: ByteString,
  keys: readonly KeyParts[],
  call: OperationContext | CallOptions,
): Promise<void> | undefined {
  const limit = store.databaseServer?.keyLimit;
  if (limit === undefined) return undefined;
  const long = [{}, ...keys].filter((parts) => prefix.length + RESERVED_BYTES + joined(parts).length > limit.bytes);
  return long.length === 0 ? undefined : checkLongKeys(store, limit, prefix, long, call);
}

async function checkLongKeys(
  store: Store,
  limit: KeyLimit,
  prefix: ByteString,
  keys: readonly KeyParts[],
  call: OperationContext | CallOptions,
): Promise<void> {
  using own = call instanceof OperationContext ? null : clusterContext(store, tryOnceIfZeroTimeout(call));
  const ctx = own ?? (call as OperationContext);
  // The store may compress keys, so the padding must compress no better than the IDs and times that it stands for.
  const padding = Array.from({ length: RESERVED_BYTES / 8 }, (_, seed) => hex(murmur3("padding", seed) >>> 0, 8)).join(
    "",
  );
  for (const parts of keys) {
    const key = `${prefix}${padding}${joined(parts)}`;
    if (!(await ctx.race(limit.accepts(key, ctx.callOptions())))) throw tooLong(prefix, parts, key.length, limit.bytes);
  }
}

function joined(parts: KeyParts): ByteString {
  let encoded = "";
  for (const part of Object.values(parts)) if (part !== undefined) encoded += `/${encodeURIComponent(part)}`;
  return encoded;
}

function tooLong(prefix: ByteString, parts: KeyParts, bytes: number, limit: number): QuorateError {
  const kind = prefix.slice(0, prefix.indexOf("/"));
  const name = prefix.slice(kind.length + 1, -2);
  const text = textOf(name);
  const sizes = Object.entries(parts).flatMap(([label, part]) =>
    part === undefined ? [] : [`, the percent-encoded ${label} has ${encodeURIComponent(part).length}`],
  );
  const subject = `${kind} ${JSON.stringify(text.length > 60 ? `${text.slice(0, 60)}...` : text)}`;
  const problem = `its keys could have ${bytes} bytes, but the store's limit is ${limit} bytes`;
  const remedy = "use a shorter name, id or key, such as a hash";
  const message = `${subject}: ${problem} (the name has ${name.length}${sizes.join("")}); ${remedy}`;
  return new QuorateError("REQUEST_TOO_LARGE", GrpcStatus.invalidArgument, message);
}
