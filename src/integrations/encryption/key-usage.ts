/**
 * Counts ciphertexts by their headers.
 *
 * Keys are read at one revision, so a value that moves is seen once. PostgreSQL's inbox is read before that revision is chosen:
 * a row leaves it in the transaction that writes its keys, so it may be counted twice, but is never missed.
 */

import type { CallOptions, Store } from "../../client/connection/store.ts";
import { OperationContext } from "../../client/context/operation-context.ts";
import { checkOptions } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { bytesOf } from "../../shared/wire/byte-string.ts";
import type { ByteString, KeyValue } from "../../shared/wire/kv.ts";
import { fingerprintsIn, idOf, scanHeaders } from "../../work/encryption/secrets/headers.ts";

/** The stored values that need one encryption key. */
export interface KeyUsage {
  /** The key's ID. */
  readonly id: string;
  /** The number of encrypted values, including copies. */
  readonly values: number;
  /** Up to 10 of their locations, such as `task/charge` or `queue/mail`. */
  readonly foundIn: readonly string[];
}

/** A key, or the content of a row in PostgreSQL's inbox. */
export type StoredItem = { readonly location: string; readonly fingerprints: readonly string[] } & (
  | { readonly kv: KeyValue }
  | { readonly row: ByteString }
);

const MAX_LOCATIONS = 10;
const decoder = new TextDecoder();

/**
 * Counts the stored values that need each encryption key, sorted by key ID. It needs no key, and reads the whole store in pages.
 * It does not see backups, brokers, earlier revisions or open transactions.
 * @param client from `start` or `connect`, with permission to read all keys
 * @throws QuorateError `PERMISSION_DENIED`; `COMPACTED` if the store discards the revision during the scan: call it again
 */
export async function keyUsage(client: { readonly store: Store }, options?: CallOptions): Promise<KeyUsage[]> {
  const counts = new UsageCounts();
  for await (const { location, fingerprints } of storedItems("keyUsage", client, options)) {
    for (const fingerprint of fingerprints) counts.add(idOf(fingerprint), location);
  }
  return counts.names.map((id) => ({ id, ...counts.of(id) }));
}

export async function* storedItems(
  call: string,
  client: { readonly store: Store },
  options: CallOptions | undefined,
): AsyncGenerator<StoredItem, void, undefined> {
  is.objectWith("a client from await start() or await connect()", "store")(client, call, "client");
  const { store } = client;
  using ctx = new OperationContext(store.clock, checkOptions(call, options, is.CALL));
  for await (const { kind, name, content } of store.databaseServer?.inboxRows?.({ signal: ctx.signal }) ?? []) {
    yield { location: `${kind}/${name}`, fingerprints: fingerprintsIn(content), row: content };
  }
  for await (const kv of scanHeaders(store, { key: "\0", rangeEnd: "\0" }, ctx)) {
    yield { location: locationOf(kv.key), fingerprints: kv.fingerprints, kv };
  }
}

/** Counts values by key ID or by fingerprint. */
export class UsageCounts {
  readonly #usage = new Map<string, { values: number; readonly locations: Set<string> }>();

  add(name: string, location: string): void {
    const entry = this.#usage.get(name) ?? { values: 0, locations: new Set<string>() };
    this.#usage.set(name, entry);
    entry.values += 1;
    if (entry.locations.size < MAX_LOCATIONS) entry.locations.add(location);
  }

  get names(): string[] {
    return [...this.#usage.keys()].sort();
  }

  of(name: string): Omit<KeyUsage, "id"> {
    const entry = this.#usage.get(name);
    return { values: entry?.values ?? 0, foundIn: [...(entry?.locations ?? [])].sort() };
  }
}

/** The keys of a task type, queue or topic start with `<kind>/<name>//`. */
function locationOf(key: ByteString): string {
  return decoder.decode(bytesOf(key.split("//", 1)[0] ?? key));
}
