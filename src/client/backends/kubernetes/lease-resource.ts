/** Reads, watches and conditionally writes the Lease of one lock or election. */
import { warnOnce } from "../../../shared/arguments/warning.ts";
import { nodeClock } from "../../../shared/node/clock.ts";
import { hasCode, OperationContext } from "../../context/operation-context.ts";
import type { Api } from "./api.ts";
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

/** Prevents a busy loop if a proxy ends every watch at once. */
const REWATCH_DELAY_MS = 200;

/** The state shared by all locks and elections of a client. */
export interface LeaseContext {
  readonly api: Api;
  readonly namespace: string;
  readonly expiry: ExpiryTracker;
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
  readonly #expiry: ExpiryTracker;
  readonly #name: string;
  readonly #collection: string;
  readonly #path: string;

  constructor({ api, namespace, expiry }: LeaseContext, primitive: Primitive, name: string) {
    this.primitive = primitive;
    this.#api = api;
    this.#expiry = expiry;
    this.#name = leaseNameOf(name);
    this.#collection = leasesPath(namespace);
    this.#path = `${this.#collection}/${this.#name}`;
  }

  async read(ctx: OperationContext): Promise<LeaseState> {
    const sentAt = nodeClock.now();
    try {
      const { object, date } = await ctx.race(this.#api.request<LeaseObject>("GET", this.#path, undefined, ctx.signal));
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
    const query = `${this.#collection}?fieldSelector=metadata.name%3D${this.#name}`;
    for (;;) {
      const sentAt = nodeClock.now();
      const { object, date } = await ctx.race(this.#api.request<LeaseList>("GET", query, undefined, ctx.signal));
      const state = this.#stateOf(object.items[0], date, sentAt);
      yield state;
      yield* this.#changes(`${query}&resourceVersion=${object.metadata.resourceVersion}`, state, ctx);
    }
  }

  /** Stores a modified Lease. Returns null if it has changed since it was read. */
  async write(lease: LeaseObject, signal?: AbortSignal): Promise<LeaseObject | null> {
    const [method, path] =
      lease.metadata.resourceVersion === undefined ? ["POST", this.#collection] : ["PUT", this.#path];
    // The server keeps managedFields if they are omitted, with one timestamp per field manager.
    const content = { ...lease, metadata: { ...lease.metadata, managedFields: undefined } };
    const target = `${path}?fieldManager=quorate-${this.primitive}`;
    try {
      return (await this.#api.request<LeaseObject>(method, target, content, signal)).object;
    } catch (error) {
      if (hasCode(error, "CONFLICT", "KEY_NOT_FOUND")) return null;
      throw error;
    }
  }

  /** Deletes a released Lease, or stores it if deletion is forbidden. Returns false if it has changed since it was read. */
  async remove(lease: LeaseObject, signal: AbortSignal): Promise<boolean> {
    const { uid, resourceVersion } = lease.metadata;
    try {
      await this.#api.request("DELETE", this.#path, { preconditions: { uid, resourceVersion } }, signal);
      return true;
    } catch (error) {
      if (hasCode(error, "CONFLICT", "KEY_NOT_FOUND")) return false;
      // Just after a connection failure, a permission error arrives as the cause of a retryable error.
      if (!hasCode(error, "PERMISSION_DENIED") && !hasCode((error as Error).cause, "PERMISSION_DENIED")) throw error;
      const isStored = (await this.write(lease, signal)) !== null;
      warnOnce(
        'the Leases of released locks are kept: grant the verb "delete" on leases to remove them',
        "QUORATE_KUBERNETES_RBAC",
      );
      return isStored;
    }
  }

  /**
   * Yields the Lease's changes. Ends when the watch ends or the holder is due to expire, because only a fresh read can
   * distinguish expiry from a stalled watch.
   */
  async *#changes(query: string, initial: LeaseState, ctx: OperationContext): AsyncGenerator<LeaseState> {
    const stop = new AbortController();
    const events = this.#api.watch<LeaseObject>(query, stop.signal);
    try {
      for (let state = initial; ; ) {
        using expiryCtx = new OperationContext(
          nodeClock,
          { timeoutMs: Math.max(0, state.expiresAt - nodeClock.now()) },
          ctx,
        );
        const next = await expiryCtx.race(events.next());
        if (next.done === true || next.value.type === "ERROR") return await ctx.sleep(REWATCH_DELAY_MS);
        state = this.#stateOf(next.value.type === "DELETED" ? undefined : next.value.object);
        yield state;
      }
    } catch (error) {
      if (ctx.isDone || !hasCode(error, "TIMEOUT")) throw error;
    } finally {
      stop.abort();
      void events.return(undefined).catch(() => undefined);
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
