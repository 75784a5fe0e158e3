/**
 * Checks that no acceptor replaces or drops a decided value, except where a snapshot covers it. This applies whether or
 * not the acceptor knows that the value is decided.
 */
import type { Effects, EngineStart, Entry } from "../../engine.ts";
import { fingerprint } from "../../invariant-checks/fingerprint.ts";
import type { ObservedMember } from "../../invariant-checks/observed-member.ts";
import { type ObservedGroup, type Property, violated } from "../../invariant-checks/property.ts";

/** Identifies the value in a slot by its epoch and content. */
interface SlotValue {
  readonly epoch: number;
  readonly fingerprint: number;
}

export class DecidedValuesStable implements Property {
  readonly name = "decided values are stable";
  readonly source = "Lamport, Paxos Made Simple, P2c; CCF consensus spec, AppendOnlyProp";
  readonly #group: ObservedGroup;
  /** The values that each member holds, by slot. */
  readonly #values = new Map<ObservedMember, Map<number, SlotValue>>();

  constructor(group: ObservedGroup) {
    this.#group = group;
  }

  started(member: ObservedMember, { entries }: EngineStart): void {
    this.#values.set(member, new Map(entries.map((entry) => [entry.index, toSlotValue(entry)])));
  }

  drained(member: ObservedMember, { write }: Effects): void {
    const slots = this.#values.get(member);
    if (write === null || slots === undefined) return;
    const { truncateFrom, snapshot, entries } = write;
    const dropped: [number, SlotValue][] = [];
    if (truncateFrom !== null || snapshot !== null) {
      for (const [slot, value] of slots) {
        const covered = snapshot !== null && slot <= snapshot.index;
        const isRemoved = covered || snapshot !== null || (truncateFrom !== null && slot >= truncateFrom);
        if (!isRemoved) continue;
        slots.delete(slot);
        if (!covered) dropped.push([slot, value]);
      }
    }
    for (const entry of entries) slots.set(entry.index, toSlotValue(entry));
    for (const [slot, value] of dropped) {
      if (!this.#isDecided(slot, value) || sameSlotValue(slots.get(slot), value)) continue;
      violated(this, member, `replaces the value of epoch ${value.epoch} in slot ${slot}, which is decided`, { slot });
    }
  }

  #isDecided(slot: number, { epoch, fingerprint: content }: SlotValue): boolean {
    const { committed } = this.#group;
    return committed.epochAt(slot) === epoch && committed.fingerprintAt(slot) === content;
  }
}

function toSlotValue(entry: Entry): SlotValue {
  return { epoch: entry.epoch, fingerprint: fingerprint(entry) };
}

function sameSlotValue(a: SlotValue | undefined, b: SlotValue): boolean {
  return a !== undefined && a.epoch === b.epoch && a.fingerprint === b.fingerprint;
}
