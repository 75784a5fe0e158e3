import { assert } from "../../errors.ts";
import type { OperationContext } from "../context/operation-context.ts";

/** One acquisition of a reentrant resource. */
export interface Entry<Resource> {
  readonly resource: Resource;
  /** Releases this acquisition, and must be called only once. The last release frees the resource. */
  readonly drop: () => Promise<void>;
}

/** Counts the acquisitions of a reentrant resource. The resource is freed when all of them have been released. */
export class Reentry<Resource> {
  readonly #isHeld: (resource: Resource) => boolean;
  readonly #release: (resource: Resource) => Promise<void>;
  #resource: Resource | null = null;
  #entryCount = 0;
  /** The acquisition that is in flight, or null. */
  #pendingAcquire: Promise<unknown> | null = null;

  constructor(isHeld: (resource: Resource) => boolean, release: (resource: Resource) => Promise<void>) {
    this.#isHeld = isHeld;
    this.#release = release;
  }

  /** Adds an acquisition if the resource is already held. Otherwise returns null. */
  entry(): Entry<Resource> | null {
    if (this.#resource === null || !this.#isHeld(this.#resource)) return null;
    return this.#addEntry(this.#resource);
  }

  /**
   * Reenters the resource if it is held, and otherwise calls `acquire`. Concurrent callers wait for that call and then
   * reenter.
   */
  async enter(ctx: OperationContext, acquire: () => Promise<Resource>): Promise<Entry<Resource>> {
    for (;;) {
      const entry = this.entry();
      if (entry !== null) return entry;
      if (this.#pendingAcquire === null) break;
      // If the pending acquisition fails, the next caller makes its own attempt.
      await ctx.race(this.#pendingAcquire.catch(() => undefined));
    }
    return await this.#trackPending(async () => this.#onAcquired(await acquire()));
  }

  /**
   * Like `enter`, but does not wait for the resource. Returns null if `acquire` returns null or another acquisition is
   * in flight.
   */
  async tryEnter(acquire: () => Promise<Resource | null>): Promise<Entry<Resource> | null> {
    const entry = this.entry();
    if (entry !== null || this.#pendingAcquire !== null) return entry;
    return await this.#trackPending(async () => {
      const resource = await acquire();
      return resource === null ? null : this.#onAcquired(resource);
    });
  }

  #trackPending<T>(enter: () => Promise<T>): Promise<T> {
    const pending = enter().finally(() => {
      this.#pendingAcquire = null;
    });
    this.#pendingAcquire = pending;
    return pending;
  }

  /** Records a newly acquired resource and returns its first entry. */
  #onAcquired(resource: Resource): Entry<Resource> {
    this.#resource = resource;
    this.#entryCount = 0;
    return this.#addEntry(resource);
  }

  #addEntry(resource: Resource): Entry<Resource> {
    this.#entryCount += 1;
    const drop = async (): Promise<void> => {
      // If this resource was lost and a new one has been acquired since, the entry count belongs to the new one, so
      // leave it unchanged.
      if (this.#resource !== resource) return;
      this.#entryCount -= 1;
      assert(this.#entryCount >= 0, "a resource was released more often than it was acquired");
      if (this.#entryCount > 0) return;
      this.#resource = null;
      await this.#release(resource);
    };
    return { resource, drop };
  }
}
