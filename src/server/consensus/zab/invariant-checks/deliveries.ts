/**
 * Base class for the atomic broadcast properties, which check each entry that a member delivers (reports as committed).
 *
 * Delivery resumes after the snapshot that a member starts from or installs. The snapshot represents all earlier
 * entries.
 */
import type { Effects, EngineStart, Entry, Position } from "../../engine.ts";
import type { ObservedMember } from "../../invariant-checks/observed-member.ts";

const logStart: Position = { index: 0, epoch: 0 };

/** Calls `checkDelivery` with each delivered entry and the position that this incarnation delivered before it. */
export abstract class DeliveryChecker {
  readonly #last = new Map<ObservedMember, Position>();

  started(member: ObservedMember, { snapshot }: EngineStart): void {
    this.#last.set(member, snapshot ?? logStart);
  }

  drained(member: ObservedMember, { committed, installSnapshot }: Effects): void {
    if (installSnapshot !== null) this.#last.set(member, installSnapshot);
    for (const entry of committed) {
      this.checkDelivery(member, entry, this.#last.get(member) ?? logStart);
      this.#last.set(member, entry);
    }
  }

  protected abstract checkDelivery(member: ObservedMember, entry: Entry, previous: Position): void;
}

/** Formats a zxid as `epoch/index`. */
export function formatZxid({ index, epoch }: Position): string {
  return `${epoch}/${index}`;
}
