import { assert } from "../../errors.ts";
import type { OperationContext } from "../context/operation-context.ts";

/** One of the times that a place was entered. */
export interface Entry<Place> {
  readonly place: Place;
  /** Once, when it is left; the last one lets others have the place. */
  readonly drop: () => Promise<void>;
}

/** A place that its owner may enter any number of times: free when it was left as often. */
export class Reentry<Place> {
  readonly #isHeld: (place: Place) => boolean;
  readonly #release: (place: Place) => Promise<void>;
  #place: Place | null = null;
  #entries = 0;
  /** The owner is on the way in. */
  #entering: Promise<unknown> | null = null;

  constructor(isHeld: (place: Place) => boolean, release: (place: Place) => Promise<void>) {
    this.#isHeld = isHeld;
    this.#release = release;
  }

  /** Enters at once if the owner is in already; else null. */
  again(): Entry<Place> | null {
    if (this.#place === null || !this.#isHeld(this.#place)) return null;
    return this.#count(this.#place);
  }

  /** Enters again, or gets the place by `get`, one at a time: who comes meanwhile waits for that, and then is in too. */
  async enter(ctx: OperationContext, get: () => Promise<Place>): Promise<Entry<Place>> {
    for (;;) {
      const again = this.again();
      if (again !== null) return again;
      if (this.#entering === null) break;
      // If it fails, the next in turn tries for itself.
      await ctx.race(this.#entering.catch(() => undefined));
    }
    return await this.#alone(async () => this.#entered(await get()));
  }

  /** Enters again, or gets the place by `get` if that can be had at once; null: it cannot, or is waited for already. */
  async tryEnter(get: () => Promise<Place | null>): Promise<Entry<Place> | null> {
    const again = this.again();
    if (again !== null || this.#entering !== null) return again;
    return await this.#alone(async () => {
      const place = await get();
      return place === null ? null : this.#entered(place);
    });
  }

  #alone<T>(enter: () => Promise<T>): Promise<T> {
    const entering = enter().finally(() => {
      this.#entering = null;
    });
    this.#entering = entering;
    return entering;
  }

  /** The place was got. */
  #entered(place: Place): Entry<Place> {
    this.#place = place;
    this.#entries = 0;
    return this.#count(place);
  }

  #count(place: Place): Entry<Place> {
    this.#entries += 1;
    const drop = async (): Promise<void> => {
      // One that was lost is gone with its session; the entries are those of another place now.
      if (this.#place !== place) return;
      this.#entries -= 1;
      assert(this.#entries >= 0, "a place was left more often than it was entered");
      if (this.#entries > 0) return;
      this.#place = null;
      await this.#release(place);
    };
    return { place, drop };
  }
}
