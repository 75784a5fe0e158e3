/**
 * A restart recovers everything that was reported durable, and the recovered state is the result of some prefix of the
 * writes.
 *
 * This is the storage's guarantee to the engine, and all other properties depend on it. If a fault destroyed data, the
 * storage must report that (`untrusted`), unless the loss is undetectable.
 */
import type { EngineStart } from "../engine.ts";
import type { DiskLog } from "./disk-log.ts";
import type { ObservedMember } from "./observed-member.ts";
import { type Property, violated } from "./property.ts";

export class Durability implements Property {
  readonly name = "durability";
  readonly source =
    "Raft figure 2 (persistent state); etcd#14140, #14143; docs/internals/consensus.md, persist before send";

  starting(member: ObservedMember, start: EngineStart): void {
    if (member.incarnation === 0 || member.loss === "hidden" || start.untrusted) return;
    if (member.loss === "detectable") return this.#checkNothingMissing(member, start);
    const base = start.snapshot ?? { index: 0, epoch: 0 };
    if (base.index < member.snapshot.index) {
      violated(
        this,
        member,
        `starts from a snapshot at index ${base.index}, but a snapshot at index ${member.snapshot.index} was durable`,
        {
          recoveredIndex: base.index,
          durableIndex: member.snapshot.index,
        },
      );
    }
    const log = member.durable.copy();
    let state = member.durableState;
    for (const write of [null, ...member.inflight]) {
      if (write !== null) {
        log.write(write);
        state = write.state ?? state;
      }
      if (log.recoversAs(base, start.entries) && sameBytes(state, start.state)) return;
    }
    const lastIndex = start.entries.at(-1)?.index ?? base.index;
    return violated(
      this,
      member,
      `starts with last index ${lastIndex} in a state that matches no prefix of its writes ` +
        `(durable index: ${member.durable.lastIndex}, in-flight writes: ${member.inflight.length})`,
      {
        recoveredIndex: lastIndex,
        durableIndex: member.durable.lastIndex,
        durableWrite: member.durableWrite,
        inflight: member.inflight.map(({ number }) => number),
        recoveredState: start.state,
        durableState: member.durableState,
      },
    );
  }

  /**
   * Checks that recovery reaches the last durable entry, or the last entry after some of the in-flight writes. Used
   * after a detectable fault for which the storage reported no loss. Recovery may use an older snapshot with a longer
   * log.
   */
  #checkNothingMissing(member: ObservedMember, start: EngineStart): void {
    const log = member.durable.copy();
    if (containsLastEntry(start, log)) return;
    for (const write of member.inflight) {
      log.write(write);
      if (containsLastEntry(start, log)) return;
    }
    const lastIndex = start.entries.at(-1)?.index ?? start.snapshot?.index ?? 0;
    violated(
      this,
      member,
      `lost durable entry ${member.durable.lastIndex} and starts with last index ${lastIndex}, but is not marked untrusted`,
      {
        recoveredIndex: lastIndex,
        durableIndex: member.durable.lastIndex,
      },
    );
  }
}

/** Whether the recovered state contains the last entry of `log`, or a snapshot that covers it. */
function containsLastEntry({ snapshot, entries }: EngineStart, log: DiskLog): boolean {
  const base = snapshot?.index ?? 0;
  return log.lastIndex <= base || entries[log.lastIndex - base - 1]?.epoch === log.epochAt(log.lastIndex);
}

function sameBytes(a: Uint8Array | null, b: Uint8Array | null): boolean {
  if (a === null || b === null) return a === b;
  return a.length === b.length && a.every((byte, i) => byte === b[i]);
}
