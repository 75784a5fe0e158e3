import { assert } from "../../errors.ts";
import type { OperationContext } from "../context/operation-context.ts";

/** One of the times that a place was entered. */
export interface Entry<Resource> {
  readonly resource: Resource;
  /** Once, when it is left; the last one lets others have the place. */
  readonly drop: () => Promise<void>;
}

/** A place that its owner may enter any number of times: free when it was left as often. */
export class Reentry<Resource> {
  readonly #isHeld: (resource: Resource) => boolean;
  readonly #release: (resource: Resource) => Promise<void>;
  #resource: Resource | null = null;
  #entryCount = 0;
  /** The owner is on the way in. */
  #pendingAcquire: Promise<unknown> | null = null;

  constructor(isHeld: (resource: Resource) => boolean, release: (resource: Resource) => Promise<void>) {
    this.#isHeld = isHeld;
    this.#release = release;
  }

  /** Enters at once if the owner is in already; else null. */
  entry(): Entry<Resource> | null {
    if (this.#resource === null || !this.#isHeld(this.#resource)) return null;
    return this.#addEntry(this.#resource);
  }

  /** Enters again, or gets the place by `get`, one at a time: who comes meanwhile waits for that, and then is in too. */
  async enter(ctx: OperationContext, acquire: () => Promise<Resource>): Promise<Entry<Resource>> {
    for (;;) {
      const entry = this.entry();
      if (entry !== null) return entry;
      if (this.#pendingAcquire === null) break;
      // If it fails, the next in turn tries for itself.
      await ctx.race(this.#pendingAcquire.catch(() => undefined));
    }
    return await this.#trackPending(async () => this.#onAcquired(await acquire()));
  }

  /** Enters again, or gets the place by `get` if that can be had at once; null: it cannot, or is waited for already. */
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

  /** The place was got. */
  #onAcquired(resource: Resource): Entry<Resource> {
    this.#resource = resource;
    this.#entryCount = 0;
    return this.#addEntry(resource);
  }

  #addEntry(resource: Resource): Entry<Resource> {
    this.#entryCount += 1;
    const drop = async (): Promise<void> => {
      // One that was lost is gone with its session; the entries are those of another place now.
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
