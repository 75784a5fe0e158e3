/** Reads, watches and conditionally writes the Lease of one lock or election. */

import { hasCode, OperationContext } from "../../client/context/operation-context.ts";
import type { Clock } from "../../environment.ts";
import { logOf } from "../../shared/arguments/warning.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import type { Api, RequestOptions } from "./api.ts";
import type { ExpiryTracker } from "./expiry.ts";
import {
  absentLease,
  type Holder,
  holderOf,
  type LeaseObject,
  leaseNameOf,
  leasesPath,
  type Primitive,
  writtenAt,
} from "./layout.ts";
import { nameSelector, type Subscription, type Watches } from "./watches.ts";

/** The state shared by all locks and elections of a client. */
export interface LeaseContext {
  readonly clock: Clock;
  readonly api: Api;
  readonly namespace: string;
  readonly expiry: ExpiryTracker;
  readonly watches: Watches;
}

export interface LeaseState {
  readonly lease: LeaseObject;
  /** The current holder, or null if the Lease has none or its holder has expired. */
  readonly holder: Holder | null;
  /** The monotonic time at which `holder` expires unless it renews. */
  readonly expiresAt: number;
}

interface LeaseList {
  readonly metadata: { readonly resourceVersion: string };
  readonly items: readonly LeaseObject[];
}

export class LeaseResource {
  readonly primitive: Primitive;
  readonly #api: Api;
  readonly #clock: Clock;
  readonly #expiry: ExpiryTracker;
  readonly #watches: Watches;
  readonly #name: string;
  readonly #collection: string;
  readonly #path: string;

  constructor({ api, clock, namespace, expiry, watches }: LeaseContext, primitive: Primitive, name: string) {
    this.primitive = primitive;
    this.#clock = clock;
    this.#api = api;
    this.#expiry = expiry;
    this.#watches = watches;
    this.#name = leaseNameOf(name);
    this.#collection = leasesPath(namespace);
    this.#path = `${this.#collection}/${this.#name}`;
  }

  async read(ctx: OperationContext, options: RequestOptions = { signal: ctx.signal }): Promise<LeaseState> {
    const sentAt = nodeClock.now();
    try {
      const { object, date } = await ctx.race(this.#api.request<LeaseObject>("GET", this.#path, undefined, options));
      return this.#stateOf(object, date, sentAt);
    } catch (error) {
      if (hasCode(error, "KEY_NOT_FOUND")) return this.#stateOf(undefined);
      throw error;
    }
  }

  /** Yields the current state, and again after each change and when the holder expires. Never returns. */
  async *follow(ctx: OperationContext): AsyncGenerator<LeaseState> {
    // Start from a list, whose resource version is recent enough to watch from. The version of an idle Lease may be too
    // old.
    const query = `${this.#collection}?${nameSelector(this.#name)}`;
    for (;;) {
      using changes = this.#watches.subscribe(this.#name);
      for (let isWatching = true; isWatching;) {
        const sentAt = nodeClock.now();
        const list = this.#api.request<LeaseList>("GET", query, undefined, { signal: ctx.signal });
        const { object, date } = await ctx.race(list);
        const state = this.#stateOf(object.items[0], date, sentAt);
        yield state;
        if (changes.start(object.metadata.resourceVersion)) isWatching = yield* this.#changes(changes, state, ctx);
      }
    }
  }

  /** Stores a modified Lease. Returns null if it has changed since it was read. */
  async write(lease: LeaseObject, options: RequestOptions): Promise<LeaseObject | null> {
    const [method, path] =
      lease.metadata.resourceVersion === undefined ? ["POST", this.#collection] : ["PUT", this.#path];
    // The server keeps managedFields if they are omitted, with one timestamp per field manager.
    const content = { ...lease, metadata: { ...lease.metadata, managedFields: undefined } };
    const target = `${path}?fieldManager=quorate-${this.primitive}`;
    try {
      return (await this.#api.request<LeaseObject>(method, target, content, options)).object;
    } catch (error) {
      if (hasCode(error, "CONFLICT", "KEY_NOT_FOUND")) return null;
      throw error;
    }
  }

  /** Deletes a released Lease, or stores it if deletion is forbidden. Returns false if it has changed since it was read. */
  async remove(lease: LeaseObject, options: RequestOptions): Promise<boolean> {
    const { uid, resourceVersion } = lease.metadata;
    try {
      await this.#api.request("DELETE", this.#path, { preconditions: { uid, resourceVersion } }, options);
      return true;
    } catch (error) {
      if (hasCode(error, "CONFLICT", "KEY_NOT_FOUND")) return false;
      // Just after a connection failure, a permission error arrives as the cause of a retryable error.
      if (!hasCode(error, "PERMISSION_DENIED") && !hasCode((error as Error).cause, "PERMISSION_DENIED")) throw error;
      const isStored = (await this.write(lease, options)) !== null;
      logOf(this.#clock).warnOnce(
        'the Leases of released locks are kept: grant the verb "delete" on leases to remove them',
        "QUORATE_KUBERNETES_RBAC",
      );
      return isStored;
    }
  }

  /**
   * Yields the Lease's changes. Returns false when the watch ends, and true when the holder is due to expire, because
   * only a fresh read can distinguish expiry from a stalled watch.
   */
  async *#changes(
    changes: Subscription,
    initial: LeaseState,
    ctx: OperationContext,
  ): AsyncGenerator<LeaseState, boolean> {
    try {
      for (let state = initial; ;) {
        using expiryCtx = new OperationContext(
          nodeClock,
          { timeoutMs: Math.max(0, state.expiresAt - nodeClock.now()) },
          ctx,
        );
        const event = await changes.next(expiryCtx);
        if (event === null) return false;
        state = this.#stateOf(event.type === "DELETED" ? undefined : event.object);
        yield state;
      }
    } catch (error) {
      if (ctx.isDone || !hasCode(error, "TIMEOUT")) throw error;
      return true;
    }
  }

  /** @param sentAt when the read began. The holder may have renewed since then. */
  #stateOf(
    stored: LeaseObject | undefined,
    serverDate: number = Number.NaN,
    sentAt: number = nodeClock.now(),
  ): LeaseState {
    const lease = stored ?? absentLease(this.#name, this.primitive);
    const free = { lease, holder: null, expiresAt: Infinity };
    const holder = holderOf(lease, this.primitive);
    if (holder === null) return free;
    const expiresAt = this.#expiry.observe(`${this.primitive}/${this.#name}`, {
      record: holder.record,
      now: nodeClock.now(),
      serverAgeMs: serverDate - writtenAt(lease, this.primitive),
      localAgeMs: Date.now() - Date.parse(holder.record.renewTime),
    });
    return expiresAt <= sentAt ? free : { lease, holder, expiresAt };
  }
}
