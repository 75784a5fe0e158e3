/**
 * The revisions that no successful write reports as its own. A call with an unknown outcome or a lease revocation may
 * have created them.
 */
import type { Call } from "../history.ts";
import { hasChanged, isSerializable, isSuccessful, type SuccessfulCall } from "./client-calls.ts";
import { FIRST_REVISION } from "./reference-store.ts";

export class FreeRevisions {
  readonly #free: readonly number[];
  readonly #ordered: readonly SuccessfulCall[];
  readonly #before = new Map<Call, number>();

  constructor(calls: readonly Call[]) {
    // Exclude keep-alives and serializable reads, because their headers carry the member's local revision, which may be
    // stale.
    this.#ordered = calls
      .filter(isSuccessful)
      .filter(({ request }) => request.type !== "leaseKeepAlive" && !isSerializable(request));
    const claimed = new Set<number>();
    let newest = FIRST_REVISION;
    for (const { outcome } of this.#ordered) {
      if (hasChanged(outcome.result)) claimed.add(outcome.revision);
      newest = Math.max(newest, outcome.revision);
    }
    const free: number[] = [];
    for (let revision = FIRST_REVISION + 1; revision <= newest; revision++) {
      if (!claimed.has(revision)) free.push(revision);
    }
    this.#free = free;
  }

  /**
   * Returns the highest revision returned to any client before `call` was invoked, ignoring keep-alives and
   * serializable reads. If the call made a change, its revision is higher.
   */
  before(call: Call): number {
    let before = this.#before.get(call);
    if (before === undefined) {
      before = FIRST_REVISION;
      for (const { outcome, returned } of this.#ordered) {
        if (returned.order < call.invoked.order) before = Math.max(before, outcome.revision);
      }
      this.#before.set(call, before);
    }
    return before;
  }

  /** Returns the free revisions greater than `after` and less than or equal to `last`. */
  between(after: number, last: number): number[] {
    let low = 0;
    let high = this.#free.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((this.#free[middle] as number) <= after) low = middle + 1;
      else high = middle;
    }
    const found: number[] = [];
    for (let at = low; at < this.#free.length; at++) {
      const revision = this.#free[at] as number;
      if (revision > last) break;
      found.push(revision);
    }
    return found;
  }
}
