/** One watch of the store for all of a client's watches of one entity. It keeps only the latest record. */
import type { Store } from "../../client/connection/store.ts";
import { withoutContext } from "../../client/context/async-context.ts";
import type { OperationContext } from "../../client/context/operation-context.ts";
import { type Listing, listAndWatch } from "../../client/kv/list-and-watch.ts";
import type { ByteString } from "../../shared/wire/kv.ts";

/** A record as the store had it at one revision. */
export interface Version {
  readonly value: ByteString | null;
  readonly generation: number;
  readonly revision: number;
}

/** The feeds that have a user, by the keys of their records. */
export type RecordFeeds = Map<ByteString, RecordFeed>;

export class RecordFeed {
  readonly #feeds: RecordFeeds;
  readonly #key: ByteString;
  readonly #stop = new AbortController();
  readonly #following: Promise<void>;
  /** Each user's context, and what wakes it if it waits. */
  readonly #users = new Map<OperationContext, (() => void) | null>();
  #latest: Version | undefined;

  /**
   * Returns the feed of a record, which runs until the contexts of all its users have ended.
   * @param first the record, as read in the current cluster generation
   */
  static join(feeds: RecordFeeds, store: Store, key: ByteString, first: Listing, ctx: OperationContext): RecordFeed {
    const feed = feeds.get(key) ?? new RecordFeed(feeds, store, key, first);
    feeds.set(key, feed);
    feed.#users.set(ctx, null);
    ctx.onEnd(() => feed.leave(ctx));
    return feed;
  }

  private constructor(feeds: RecordFeeds, store: Store, key: ByteString, first: Listing) {
    this.#feeds = feeds;
    this.#key = key;
    this.#following = withoutContext(() => this.#follow(store, first));
    this.#following.catch(() => undefined);
  }

  /**
   * Waits for a version that is newer than `seen`. Returns null if the user has left, or the client has closed.
   * @throws QuorateError if the store refuses the watch
   */
  async after(seen: Version, ctx: OperationContext): Promise<Version | null> {
    while (this.#users.has(ctx)) {
      if (this.#stop.signal.aborted) return await this.#following.then(() => null);
      if (this.#latest !== undefined && isNewer(this.#latest, seen)) return this.#latest;
      await new Promise<void>((wake) => this.#users.set(ctx, wake));
    }
    return null;
  }

  leave(ctx: OperationContext): void {
    this.#users.get(ctx)?.();
    if (this.#users.delete(ctx) && this.#users.size === 0) this.#end();
  }

  async #follow(store: Store, first: Listing): Promise<void> {
    const [key, { signal }] = [this.#key, this.#stop];
    try {
      for await (const { kvs, generation, revision } of listAndWatch(
        store,
        { key, rangeEnd: "" },
        { signal },
        [],
        first,
      )) {
        this.#latest = { value: kvs.get(key)?.value ?? null, generation, revision };
        this.#wakeAll();
      }
    } finally {
      this.#end();
    }
  }

  #end(): void {
    if (this.#stop.signal.aborted) return;
    this.#feeds.delete(this.#key);
    this.#stop.abort();
    this.#wakeAll();
  }

  #wakeAll(): void {
    for (const wake of this.#users.values()) wake?.();
  }
}

function isNewer(version: Version, than: Version): boolean {
  return version.generation === than.generation
    ? version.revision > than.revision
    : version.generation > than.generation;
}
