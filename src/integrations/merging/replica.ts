/**
 * Merging replicas: eventual consistency over independent stores, one for each site.
 *
 * Reads and writes use only the local store. A link (`sync/`) copies records in both directions, and merging them gives
 * the same result in any order. This module must read and write only through the public key-value API, and no clock may
 * influence a merge.
 */
import { type Codec, type Encoded, plain } from "../../client/kv/codec.ts";
import { checkPlaintextCodec } from "../../client/kv/encryption.ts";
import type { Kv } from "../../client/kv/kv.ts";
import { checkOptions } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { type CounterWriter, ReplicaCounter } from "./counter.ts";
import { COUNTER_RECORD, type CounterRecord } from "./counter-record.ts";
import { prefixOf } from "./layout.ts";
import { LocalWrites } from "./local-writes.ts";
import { type MapWriter, ReplicaMap } from "./map.ts";
import { MAP_RECORD, type MapRecord } from "./map-record.ts";
import { Site } from "./site.ts";
import { ReplicaLink, type SyncOptions } from "./sync/link.ts";
import { Remote, type ReplicaClient, validClient } from "./sync/remote.ts";

interface ClientWrites {
  readonly maps: LocalWrites<MapRecord, MapWriter>;
  readonly counters: LocalWrites<CounterRecord, CounterWriter>;
}

/** A client's handles share their writers, so a handle for each request adds no metadata. */
const writesOf = new WeakMap<Kv, ClientWrites>();

/**
 * Returns this site's replica with the given name. It sends no request.
 * @param client of the site's own store, from `start` or `connect`
 * @throws QuorateError `INVALID_ARGUMENT`
 * @example
 * ```ts
 * const shop = replica(q, "retail");
 * await using link = shop.sync(() => connect(hubUrl));
 * await shop.map("prices").put("tea", "4");
 * await shop.counter("sold/2027-01").add(1);
 * ```
 */
export function replica(client: ReplicaClient, name: string): Replica {
  return new Replica(validClient(client, "replica", "client").kv, name);
}

/** One site's copy of a set of maps and counters. */
export class Replica {
  readonly name: string;
  readonly #site: Site;
  readonly #writes: ClientWrites;
  readonly #description: string;

  /** @internal Use `replica()`. */
  constructor(kv: Kv, name: string) {
    this.#site = new Site(kv, prefixOf("replica", name, "replica"));
    this.name = name;
    this.#description = `replica ${JSON.stringify(name)}`;
    this.#writes = writesOf.get(kv) ?? { maps: new LocalWrites(MAP_RECORD), counters: new LocalWrites(COUNTER_RECORD) };
    writesOf.set(kv, this.#writes);
  }

  /** Returns a map. Its values are strings unless you pass a codec. */
  map(name: string, options?: { readonly codec?: undefined }): ReplicaMap<Encoded, string>;
  map<In, Out>(name: string, options: { readonly codec: Codec<In, Out> }): ReplicaMap<In, Out>;
  map(name: string, options?: { readonly codec?: Codec<Encoded, string> | undefined }): ReplicaMap<Encoded, string> {
    const { codec = plain } = checkOptions("replica.map", options, { codec: is.codec });
    checkPlaintextCodec(codec, "replica.map");
    return new ReplicaMap(this.#site, this.#writes.maps, name, this.#description, codec);
  }

  /** Returns a counter. */
  counter(name: string): ReplicaCounter {
    return new ReplicaCounter(this.#site, this.#writes.counters, name, this.#description);
  }

  /**
   * Starts a link, which copies the whole replica to and from another store until it is closed. It retries every failure.
   *
   * It retries at most 5 s after a failure, and notices a lost connection within 15 s. It tries a damaged, too large or
   * refused record again after 10 to 20 s, then less often, and on each `caughtUp()`. After `quorate restore --merge`,
   * it reads the overwritten values once, to verify them.
   *
   * A `connect()` in progress can delay the process's exit after the link is closed.
   * @param remote a function that connects to the other store. The link calls it again after a failure, and closes the
   * clients that it returns. If you pass a client instead, it stays open.
   * @throws QuorateError `INVALID_ARGUMENT`
   */
  sync(remote: ReplicaClient | (() => ReplicaClient | Promise<ReplicaClient>), options?: SyncOptions): ReplicaLink {
    return new ReplicaLink(this.#site, new Remote(remote, this.#site), this.#description, options);
  }
}
