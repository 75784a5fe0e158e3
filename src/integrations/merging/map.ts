/** A map that every site can write. A key keeps all its concurrent values, until a write that has seen them replaces them. */

import { Backoff } from "../../client/connection/backoff.ts";
import { stoppable } from "../../client/connection/stoppable.ts";
import type { CallOptions, ReadOptions } from "../../client/connection/store.ts";
import { isRetryable, OperationContext } from "../../client/context/operation-context.ts";
import { byteStringOf, type Codec, decodeWith } from "../../client/kv/codec.ts";
import { callEncode } from "../../client/kv/codec-calls.ts";
import type { Keys } from "../../client/kv/key-range.ts";
import { closedSince } from "../../client/kv/list-and-watch.ts";
import type { RangeOptions } from "../../client/kv/pages.ts";
import { prefixEnd } from "../../client/kv/requests.ts";
import { QuorateError } from "../../errors.ts";
import { badValue, checkOptions, invalidArgument, type Rule, rule, type Spec } from "../../shared/arguments/check.ts";
import { isPlainObject } from "../../shared/arguments/describe.ts";
import * as is from "../../shared/arguments/rules.ts";
import { byteString, byteStringOfText, bytesOf, textOf } from "../../shared/wire/byte-string.ts";
import type { ByteString } from "../../shared/wire/kv.ts";
import { inContext } from "./errors.ts";
import { MAX_VALUE_BYTES, pathOf, prefixOf, validKey } from "./layout.ts";
import type { Draft, LocalWrites } from "./local-writes.ts";
import { EMPTY_RECORD, MAP_RECORD, type MapRecord, withoutSeen, withValue } from "./map-record.ts";
import { decodeSeen, encodeSeen } from "./seen.ts";
import type { Site } from "./site.ts";
import { warnOfManyWriters } from "./writer-warning.ts";

/** What a site knows of one key. */
export interface ReplicaEntry<Out = string> {
  readonly key: string;
  /**
   * Empty if the key does not exist. There are several if their writers had not seen each other's. All sites show them
   * in one order, which has no meaning. Reading this throws if the codec cannot decode one.
   */
  readonly values: Out[];
  /** Identifies these values. Pass it to `put` or `delete`, at any site, to replace only them. */
  readonly seen: string;
}

/** One key, all keys with a prefix, or the keys from `from` (inclusive) to `to` (exclusive). */
export type ReplicaKeys = string | { readonly prefix: string } | { readonly from?: string; readonly to?: string };

/** Options for `put` and `delete`. The default of `timeoutMs` is 10 s. */
export interface ReplicaWriteOptions extends CallOptions {
  /** From an entry of this key. Only that entry's values are replaced. Default: all values that this site has. */
  readonly seen?: string | undefined;
}

/** Options for `watch`. */
export interface ReplicaWatchOptions extends Pick<CallOptions, "signal"> {
  /** First yields the keys that exist. No change between them and the watch is missed. Default: false. */
  readonly existing?: boolean;
}

/** The writer's ID, and the number of its last value. */
export interface MapWriter {
  readonly id: string;
  readonly number: number;
}

type MapDraft = Draft<MapRecord, MapWriter>;

/** A form without the field gives null. As an omitted option, that would replace values that the user has not seen. */
const validSeen: Rule = Object.assign(
  rule("the `seen` of an entry", (seen) => typeof seen === "string"),
  { keepsNull: true as const },
);
const WRITE: Spec<ReplicaWriteOptions> = { ...is.CALL, seen: validSeen };
const WATCH: Spec<ReplicaWatchOptions> = { ...is.SIGNAL, existing: is.boolean };
/** A record can have 1 MiB. */
const PAGE_SIZE = 128;

/** A map that each site writes on its own. Reads show all concurrent values of a key. */
export class ReplicaMap<In = string, Out = In> {
  readonly name: string;
  readonly #site: Site;
  readonly #writes: LocalWrites<MapRecord, MapWriter>;
  readonly #prefix: ByteString;
  readonly #codec: Codec<In, Out>;
  readonly #description: string;

  /** @internal Use `replica.map()`. */
  constructor(
    site: Site,
    writes: LocalWrites<MapRecord, MapWriter>,
    name: string,
    owner: string,
    codec: Codec<In, Out>,
  ) {
    this.#prefix = prefixOf("map", name, "replica.map");
    this.name = name;
    this.#site = site;
    this.#writes = writes;
    this.#codec = codec;
    this.#description = `map ${JSON.stringify(name)} of ${owner}`;
  }

  /** Returns the key's values at this site. A missing key has none. */
  async get(key: string, options?: ReadOptions): Promise<ReplicaEntry<Out>> {
    const path = this.#pathOf(key, "map.get");
    const [versions = []] = await this.#site.read([path], checkOptions("map.get", options, is.READ));
    return this.#entryOf(path, this.#site.merge(MAP_RECORD, versions) ?? EMPTY_RECORD);
  }

  /**
   * Stores a value in place of those in `seen`. The encoded value can have 16 KiB.
   * @throws QuorateError `INVALID_ARGUMENT`; `OUTCOME_UNKNOWN` if the time ran out while the write was in doubt
   */
  async put(key: string, value: In, options?: ReplicaWriteOptions): Promise<void> {
    const encoded: unknown = callEncode(this.#codec, value);
    if (typeof encoded !== "string" && !(encoded instanceof Uint8Array)) {
      throw badValue(
        value,
        "map.put",
        "value",
        "give a string or bytes, or use map(name, { codec: json() }) or json(schema)",
      );
    }
    const bytes = byteStringOf(encoded, "a value");
    if (bytes.length > MAX_VALUE_BYTES) {
      throw invalidArgument(
        `map.put: the value of ${JSON.stringify(key)} has ${bytes.length} bytes, and the limit is ${MAX_VALUE_BYTES}: split it over several keys, or store a reference to it`,
      );
    }
    await this.#write("map.put", key, options, (draft) => {
      const { id, number: last } = draft.writer ?? { id: this.#site.newId(), number: 0 };
      const number = last + 1;
      return { ...draft, record: withValue(draft.record, { writer: id, number, bytes }), writer: { id, number } };
    });
  }

  /**
   * Removes the values in `seen`. A concurrent put survives.
   * @throws QuorateError `INVALID_ARGUMENT`; `OUTCOME_UNKNOWN` if the time ran out while the write was in doubt
   */
  async delete(key: string, options?: ReplicaWriteOptions): Promise<void> {
    await this.#write("map.delete", key, options, (draft) => draft);
  }

  /** Yields the keys that have values, in order, as they were when the iteration began. Default: all keys. */
  range(keys: ReplicaKeys = { prefix: "" }, options?: ReadOptions): AsyncGenerator<ReplicaEntry<Out>, void, undefined> {
    return this.#range(this.#select(keys, "map.range"), checkOptions("map.range", options, is.READ));
  }

  /**
   * Yields a key's entry after each of its changes at this site, whether a local write or a link made it. A deleted key has
   * no values. An entry can repeat. The watch starts when you begin iterating.
   * @throws QuorateError `COMPACTED` if the consumer fell too far behind, or the store was restored: watch again with `existing`
   */
  watch(
    keys: ReplicaKeys = { prefix: "" },
    options?: ReplicaWatchOptions,
  ): AsyncGenerator<ReplicaEntry<Out>, void, undefined> {
    const { signal, existing = false } = checkOptions("map.watch", options, WATCH);
    const selected = this.#select(keys, "map.watch");
    return stoppable(signal, (stop) => this.#watch(selected, existing, stop));
  }

  async *#range(keys: Keys, options: RangeOptions): AsyncGenerator<ReplicaEntry<Out>, void, undefined> {
    const entries = this.#site.kv.range(keys, { ...options, pageSize: PAGE_SIZE });
    for await (const { path, record } of this.#site.records(MAP_RECORD, entries)) {
      if (record instanceof QuorateError || record.values.length > 0) yield this.#entryOf(path, record);
    }
  }

  async *#watch(
    keys: Keys,
    existing: boolean,
    signal: AbortSignal,
  ): AsyncGenerator<ReplicaEntry<Out>, void, undefined> {
    const site = this.#site;
    const { kv } = site;
    const wasClosed = closedSince(kv.store);
    using ctx = new OperationContext(kv.store.clock, { signal });
    try {
      const from = existing ? (await site.token({ signal })).readAt + 1 : 0;
      if (existing) yield* this.#range(keys, { signal, revision: from - 1 });
      for await (const { keyBytes, revision } of kv.watch(keys, { signal, from, without: ["delete"] })) {
        const path = pathOf(byteString(keyBytes));
        // The key may have other versions, which the event does not show.
        yield this.#entryOf(path, await this.#recordAt(path, revision, ctx));
      }
    } catch (error) {
      if (!signal.aborted && !wasClosed()) throw error;
    }
  }

  /** Waits through an outage of the store, as its watch does. */
  async #recordAt(path: ByteString, revision: number, ctx: OperationContext): Promise<MapRecord | QuorateError> {
    const { kv } = this.#site;
    for (const backoff = new Backoff(kv.store.random); ; await ctx.sleep(backoff.next())) {
      try {
        const entries = kv.range({ prefix: bytesOf(`${path}\0`) }, { signal: ctx.signal, revision });
        return (await Array.fromAsync(this.#site.records(MAP_RECORD, entries)))[0]?.record ?? EMPTY_RECORD;
      } catch (error) {
        if (!isRetryable(error)) throw error;
      }
    }
  }

  /** Removes the values that the caller has seen, and then applies `edit`. */
  #write(
    call: string,
    key: string,
    options: ReplicaWriteOptions | undefined,
    edit: (draft: MapDraft) => MapDraft,
  ): Promise<void> {
    const site = this.#site;
    const path = this.#pathOf(key, call);
    const { seen, ...callOptions } = checkOptions(call, options, WRITE);
    const replaced = seen === undefined ? undefined : decodeSeen(site.prefix + path, seen, call);
    const description = `key ${JSON.stringify(key)} in ${this.#description}`;
    const load = async (writer: MapWriter | undefined, read: CallOptions): Promise<MapDraft> => {
      const [versions = []] = await site.read([path], read);
      const record = site.merge(MAP_RECORD, versions) ?? EMPTY_RECORD;
      warnOfManyWriters(site, description, record.writers.size);
      // After a restore the record can lack some of this writer's values. A higher number would declare them replaced.
      const isCurrent = writer !== undefined && record.writers.get(writer.id) === writer.number;
      return { path, record, included: versions.map(({ key }) => key), writer: isCurrent ? writer : undefined };
    };
    const replace = (draft: MapDraft): MapDraft => {
      const numbers = replaced ?? draft.record.writers;
      return edit(numbers.size === 0 ? draft : { ...draft, record: withoutSeen(draft.record, numbers) });
    };
    return this.#writes.write({ site, path, description, load }, replace, callOptions);
  }

  /** One bad record or value must not end a range or a watch, so its error is thrown only when `values` is read. */
  #entryOf(path: ByteString, record: MapRecord | QuorateError): ReplicaEntry<Out> {
    const key = textOf(path.slice(this.#prefix.length));
    const seen = encodeSeen(this.#site.prefix + path, record instanceof QuorateError ? EMPTY_RECORD : record);
    if (record instanceof QuorateError) return failingEntry(key, seen, record);
    try {
      return { key, values: record.values.map(({ bytes }) => decodeWith(this.#codec, bytes)), seen };
    } catch (error) {
      const description = `key ${JSON.stringify(key)} in ${this.#description}`;
      return failingEntry(key, seen, error instanceof QuorateError ? inContext(description, error) : error);
    }
  }

  #pathOf(key: string, call: string): ByteString {
    return this.#prefix + byteStringOfText(validKey(key, call, "key"));
  }

  #select(keys: ReplicaKeys, call: string): Keys {
    if (typeof keys === "string") return { prefix: bytesOf(`${this.#pathOf(keys, call)}\0`) };
    const names = keys !== null && isPlainObject(keys) ? Object.keys(keys) : null;
    const remedy = "give a key, { prefix } or { from, to }";
    if (names === null) throw badValue(keys, call, "keys", remedy);
    if (names.join() === "prefix" && "prefix" in keys) return { prefix: bytesOf(this.#pathOf(keys.prefix, call)) };
    if (!names.every((name) => name === "from" || name === "to")) {
      throw invalidArgument(`${call}: keys has the properties ${JSON.stringify(names)}: ${remedy}`);
    }
    const { from = "", to } = keys as { readonly from?: string; readonly to?: string };
    const end = to === undefined ? prefixEnd(this.#prefix) : this.#pathOf(to, call);
    return { from: bytesOf(this.#pathOf(from, call)), to: bytesOf(end) };
  }
}

function failingEntry(key: string, seen: string, error: unknown): ReplicaEntry<never> {
  return {
    key,
    seen,
    get values(): never {
      throw error;
    },
  };
}
