/** Finds ciphertexts by their headers. It searches all values, and knows no layout, so a new kind of value cannot be missed. */

import type { Store } from "../../../client/connection/store.ts";
import { hasCode, type OperationContext } from "../../../client/context/operation-context.ts";
import { CIPHERTEXT_PREFIX, keyIdOf } from "../../../client/kv/encryption.ts";
import type { KeyRange } from "../../../client/kv/list-and-watch.ts";
import { rangeRequest } from "../../../client/kv/requests.ts";
import type { ByteString, KeyValue } from "../../../shared/wire/kv.ts";

/** With the default request limit of 1.5 MiB, a page has at most 96 MiB. */
export const PAGE_KEYS = 64;
/** Covers the longest header, also in base64. */
const HEADER_LENGTH = 128;
/** Nine bytes of the prefix in base64, from offset 0, 1 or 2. Tasks store another codec's bytes as base64, and these may contain a ciphertext. */
const IN_BASE64 = ["cXVvcmF0ZS5l", "dW9yYXRlLmVu", "b3JhdGUuZW5j"];
const HEADER_START = new RegExp([CIPHERTEXT_PREFIX, ...IN_BASE64].join("|").replace(/[.+]/g, "\\$&"), "g");

/** Returns `<key ID>:<key check>` of a ciphertext, or only the ID if the check is cut off or in a later format. */
export function fingerprintOf(text: string): string | undefined {
  return /^quorate\.enc:1:([\w.-]{1,64}:[\da-f]{8}):/.exec(text)?.[1] ?? keyIdOf(text);
}

export function idOf(fingerprint: string): string {
  return fingerprint.split(":", 1)[0] ?? fingerprint;
}

export function fingerprintsIn(value: ByteString): string[] {
  return [...value.matchAll(HEADER_START)].flatMap(({ 0: start, index }) => {
    const header = value.slice(index, index + HEADER_LENGTH);
    const skipped = IN_BASE64.indexOf(start);
    if (skipped === -1) return fingerprintOf(header) ?? [];
    const base64 = /^(?:[A-Za-z\d+/]{4})+/.exec(header)?.[0] ?? "";
    return fingerprintOf(CIPHERTEXT_PREFIX.slice(0, skipped) + atob(base64)) ?? [];
  });
}

export interface ScannedKey extends KeyValue {
  /** One for each ciphertext in the value. */
  readonly fingerprints: readonly string[];
}

/** Reads a range at one revision, so a value that moves is seen once. */
export async function* scanHeaders(
  store: Store,
  range: KeyRange,
  ctx: OperationContext,
): AsyncGenerator<ScannedKey, void, undefined> {
  // A header can be split between two chunks, which are adjacent keys.
  let tail = "";
  for await (const kv of keysIn(store, range, ctx)) {
    const joined = tail + kv.value;
    yield { ...kv, fingerprints: fingerprintsIn(joined).slice(fingerprintsIn(tail).length) };
    tail = joined.slice(-HEADER_LENGTH);
  }
}

async function* keysIn(
  store: Store,
  { key, rangeEnd }: KeyRange,
  ctx: OperationContext,
): AsyncGenerator<KeyValue, void, undefined> {
  for (let [from, revision, limit] = [key, 0, PAGE_KEYS]; ;) {
    try {
      const request = rangeRequest(from, { rangeEnd, revision, limit, maxCount: 0 });
      const page = await ctx.race(store.range(request, { ...ctx.callOptions(), consistency: "linearizable" }));
      yield* page.kvs;
      if (!page.more) return;
      revision ||= page.header.revision;
      from = `${page.kvs.at(-1)?.key}\0`;
      limit = Math.min(limit + 1, PAGE_KEYS);
    } catch (error) {
      if (limit === 1 || !hasCode(error, "RESPONSE_TOO_LARGE")) throw error;
      limit >>= 1;
    }
  }
}
