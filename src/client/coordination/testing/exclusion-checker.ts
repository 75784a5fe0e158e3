/**
 * Tracks the holders of all clients in the simulation's global time, and throws if a recipe violates mutual exclusion.
 *
 * A holder is judged by what its process can know: it counts as a holder while its process is alive and its hold is
 * valid by its own clock, even if the process is paused. The holder's signal affects only the text of a violation.
 */
import type { VirtualProcess } from "../../../simulator/virtual/process.ts";
import type { Hold } from "../hold.ts";

/** A grant of a resource to a client, with the properties that determine which other grants it excludes. */
export interface Holding {
  readonly client: string;
  readonly process: VirtualProcess;
  readonly hold: Hold;
  /** The number of permits for a semaphore, otherwise 1. */
  readonly weight: number;
  /** True for a read lock, which can be held together with other shared grants. */
  readonly shared: boolean;
}

interface Held extends Holding {
  /**
   * The signal, captured at the time of the grant. Reading `hold.signal` later would check the clock and could itself
   * abort the signal.
   */
  readonly signal: AbortSignal;
}

export class Violation extends Error {
  override readonly name = "Violation";
}

export class ExclusionChecker {
  readonly name: string;
  readonly #limit: number;
  readonly #ordered: boolean;
  #held: Held[] = [];
  #highest = 0n;
  grants = 0;

  /**
   * @param limit the maximum total weight held at once
   * @param ordered whether fencing tokens must increase with each grant
   */
  constructor(
    name: string,
    { limit = 1, ordered = true }: { readonly limit?: number; readonly ordered?: boolean } = {},
  ) {
    this.name = name;
    this.#limit = limit;
    this.#ordered = ordered;
  }

  /**
   * Records a new grant, unless the hold has already ended.
   * @throws Violation if it conflicts with a current holder or is out of order
   */
  recordGrant(holding: Holding): void {
    const { client, hold, weight, shared } = holding;
    if (!hold.held) return;
    this.grants += 1;
    const description = `${client}, granted with fencing token ${hold.fence}`;
    if (this.#ordered && hold.fence <= this.#highest) {
      throw new Violation(
        `${this.name}: ${description}, came after token ${this.#highest}, which violates the queue order`,
      );
    }
    if (hold.fence > this.#highest) this.#highest = hold.fence;
    // A killed process cannot act, even if it still considered itself a holder.
    this.#held = this.#held.filter(({ process, hold: other }) => process.alive && isHeld(other));
    let taken = weight;
    for (const other of this.#held) {
      if (shared && other.shared) continue;
      taken += other.weight;
      if (taken <= this.#limit) continue;
      const signalNote = other.process.paused || other.signal.aborted ? "" : ", and its signal is not aborted";
      throw new Violation(
        `${this.name}: ${description}, overlaps with ${other.client}, which has token ${other.hold.fence}${signalNote}`,
      );
    }
    this.#held.push({ ...holding, signal: hold.signal });
  }
}

/** Returns true if the hold is still valid according to the holder's own clock. */
function isHeld(hold: Hold): boolean {
  return hold.held;
}

/** A resource that rejects a write whose fencing token is lower than the highest that it has seen. */
export class FencedResource {
  readonly name: string;
  #highest = 0n;
  writes = 0;

  constructor(name: string) {
    this.name = name;
  }

  /**
   * Records a write by a client that has just checked that it holds the lock.
   * @throws Violation if its token is stale
   */
  write(hold: Hold): void {
    if (hold.fence < this.#highest) {
      throw new Violation(
        `${this.name}: a holder wrote with token ${hold.fence} after a write with token ${this.#highest}`,
      );
    }
    this.#highest = hold.fence;
    this.writes += 1;
  }
}
