/**
 * Shares watches among a client's waiters and observers, so that their number does not determine the number of
 * connections. The first few Lease names get a watch each, and all others share one watch of the whole namespace.
 */

import { hasCode, OperationContext } from "../../client/context/operation-context.ts";
import { clientClosed } from "../../client/session/errors.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import { outsideTrace } from "../../shared/tracing/context.ts";
import type { Api, WatchEvent } from "./api.ts";
import type { LeaseObject } from "./layout.ts";

const MAX_NAMED_WATCHES = 4;
const WHOLE_NAMESPACE = "";
/** Prevents a busy loop if a proxy ends every watch at once. */
const REWATCH_DELAY_MS = 200;
/** How long a client uses a watch for each name after the server has refused a watch of the namespace. */
const REFUSAL_MEMORY_MS = 60_000;

export function nameSelector(name: string): string {
  return `fieldSelector=metadata.name%3D${name}`;
}

/** One watch, which is renewed from its last event whenever the server ends it. */
interface Feed {
  readonly key: string;
  readonly ctx: OperationContext;
  readonly subscriptions: Map<string, Set<Subscription>>;
  /** The resource version after which it delivers events, or null if it has not started. */
  from: string | null;
}

export class Watches {
  readonly #api: Api;
  readonly #collection: string;
  readonly #feeds = new Map<string, Feed>();
  #namespaceRefusedAt = -Infinity;

  constructor(api: Api, collection: string) {
    this.#api = api;
    this.#collection = collection;
  }

  /** Subscribes to the changes of a Lease. Sends nothing: list the Lease next, and pass the list's version to `start`. */
  subscribe(name: string): Subscription {
    // A Role that is limited to some names does not allow a watch of the namespace.
    const isRefused = nodeClock.now() - this.#namespaceRefusedAt < REFUSAL_MEMORY_MS;
    const key = this.#feeds.has(name) || this.#feeds.size < MAX_NAMED_WATCHES || isRefused ? name : WHOLE_NAMESPACE;
    const feed: Feed = this.#feeds.get(key) ?? {
      key,
      ctx: new OperationContext(nodeClock),
      subscriptions: new Map(),
      from: null,
    };
    this.#feeds.set(key, feed);
    const ofName = feed.subscriptions.get(name) ?? new Set();
    const subscription = new Subscription(
      (version) => {
        if (feed.from === null) void outsideTrace(() => this.#run(feed, version));
        return !isAfter(feed.from ?? version, version);
      },
      () => {
        ofName.delete(subscription);
        if (ofName.size === 0) feed.subscriptions.delete(name);
        if (feed.subscriptions.size === 0) this.#remove(feed);
      },
    );
    feed.subscriptions.set(name, ofName.add(subscription));
    return subscription;
  }

  async #run(feed: Feed, from: string): Promise<void> {
    feed.from = from;
    let failure: unknown = null;
    try {
      await this.#deliver(feed, from);
    } catch (error) {
      // Just after a connection failure, a permission error arrives as the cause of a retryable error.
      const isDenied = hasCode(error, "PERMISSION_DENIED") || hasCode((error as Error).cause, "PERMISSION_DENIED");
      if (isDenied && feed.key === WHOLE_NAMESPACE) this.#namespaceRefusedAt = nodeClock.now();
      else failure = error;
    }
    this.#remove(feed);
    for (const ofName of feed.subscriptions.values()) for (const subscription of ofName) subscription.end(failure);
  }

  /** Returns if the watch cannot continue, usually because its version is too old. */
  async #deliver({ key, ctx, subscriptions }: Feed, from: string): Promise<void> {
    const selector = key === WHOLE_NAMESPACE ? "" : `${nameSelector(key)}&`;
    const pause = (): Promise<void> => ctx.sleep(REWATCH_DELAY_MS, { background: true });
    for (let version = from; ;) {
      const startedAt = nodeClock.now();
      const query = `${this.#collection}?${selector}resourceVersion=${version}`;
      for await (const event of this.#api.watch<LeaseObject>(query, ctx.signal)) {
        if (event.type === "ERROR") return await pause();
        const { name, resourceVersion = version } = event.object.metadata;
        version = resourceVersion;
        if (event.type !== "BOOKMARK")
          for (const subscription of subscriptions.get(name) ?? []) subscription.push(event);
      }
      if (nodeClock.now() - startedAt < REWATCH_DELAY_MS) await pause();
    }
  }

  #remove(feed: Feed): void {
    if (this.#feeds.get(feed.key) === feed) this.#feeds.delete(feed.key);
    feed.ctx.cancel(clientClosed());
  }
}

/** The changes of one Lease for one reader. A reader that falls behind gets only the latest. */
export class Subscription implements Disposable {
  readonly #start: (version: string) => boolean;
  readonly #leave: () => void;
  #listedAt = "0";
  #latest: WatchEvent<LeaseObject> | null = null;
  #ending: { readonly failure: unknown } | null = null;
  #wake: () => void = () => undefined;

  constructor(start: (version: string) => boolean, leave: () => void) {
    this.#start = start;
    this.#leave = leave;
  }

  /** Delivers the changes after `version`. Returns false if the shared watch began later, so that a new list is needed. */
  start(version: string): boolean {
    this.#listedAt = version;
    return this.#start(version) || this.#ending !== null;
  }

  /** Waits for the next change. Returns null if the watch has ended and a new subscription is needed. */
  async next(ctx: OperationContext): Promise<WatchEvent<LeaseObject> | null> {
    for (;;) {
      const event = this.#latest;
      this.#latest = null;
      if (event !== null && isAfter(event.object.metadata.resourceVersion ?? "", this.#listedAt)) return event;
      if (this.#ending?.failure === null) return null;
      if (this.#ending !== null) throw this.#ending.failure;
      await ctx.race(
        new Promise<void>((resolve) => {
          this.#wake = resolve;
        }),
      );
    }
  }

  push(event: WatchEvent<LeaseObject>): void {
    this.#latest = event;
    this.#wake();
  }

  end(failure: unknown): void {
    this.#ending = { failure };
    this.#wake();
  }

  [Symbol.dispose](): void {
    this.#leave();
  }
}

/** Compares resource versions, which are decimal numbers. */
function isAfter(version: string, other: string): boolean {
  return version.length === other.length ? version > other : version.length > other.length;
}
