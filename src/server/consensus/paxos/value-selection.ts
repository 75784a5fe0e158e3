/**
 * Selects the values that a new leader proposes for the undecided slots: Paxos phase 2a, for a whole log suffix at
 * once.
 *
 * Each slot gets the value accepted in the highest round that the phase 1 quorum reports. Values that cannot have been
 * chosen are ignored (`monotonic-epochs.ts`), and gaps are filled with no-ops. The list ends at the first membership
 * change. A leader proposes after a change only once it knows that the change is decided, so if a quorum had accepted a
 * later slot, one of its members would have reported that decision (proof in docs/internals/paxos.md).
 */
import { type Entry, EntryKind } from "../engine.ts";
import { type Accepted, dropDecreasingEpochs } from "./monotonic-epochs.ts";

/**
 * The acceptors' reports are inconsistent, because of disk corruption or a protocol violation. The candidate must not
 * become leader.
 */
export class ConflictingReportsError extends Error {
  override readonly name = "ConflictingReportsError";
}

/** One acceptor's undecided slots, starting at the first, with null for a hole. Reports may differ in length. */
export type Report = readonly (Accepted | null)[];

const emptyData = new Uint8Array(0);

/**
 * @param firstSlot the first undecided slot: all before it are decided.
 * @param minEpoch the epoch of the last decided entry.
 * @param reports the reports of a phase 1 quorum, each starting at `firstSlot`.
 * @throws ConflictingReportsError if a round has two values in a slot, or its values' epochs decrease.
 */
export function selectProposals(firstSlot: number, minEpoch: number, reports: readonly Report[]): Entry[] {
  const length = Math.max(0, ...reports.map((report) => report.length));
  const highest: (Accepted | null)[] = [];
  for (let i = 0; i < length; i++) {
    let best: Accepted | null = null;
    for (const report of reports) {
      const slot = report[i] ?? null;
      if (slot === null) continue;
      if (best !== null && best.round === slot.round) assertSameValue(best, slot);
      if (best === null || slot.round > best.round) best = slot;
    }
    highest.push(best);
  }
  const monotonic = dropDecreasingEpochs(highest, minEpoch);
  if (monotonic === null)
    throw new ConflictingReportsError(`epochs decrease among one leader's values: ${formatSlots(highest)}`);
  const changeOffset = monotonic.findIndex((slot) => slot?.entry.kind === EntryKind.membership);
  if (changeOffset >= 0) monotonic.length = changeOffset + 1;
  while (monotonic.length > 0 && monotonic.at(-1) === null) monotonic.pop();
  let epoch = minEpoch;
  return monotonic.map((slot, i) => {
    if (slot === null) return { epoch, index: firstSlot + i, kind: EntryKind.noop, data: emptyData };
    epoch = slot.entry.epoch;
    return slot.entry;
  });
}

function formatSlots(slots: readonly (Accepted | null)[]): string {
  return slots
    .map((slot) =>
      slot === null ? "hole" : `slot ${slot.entry.index} (epoch ${slot.entry.epoch}, round ${slot.round})`,
    )
    .join(", ");
}

/** Throws if two values of one slot and round differ in epoch, kind or length. Their bytes are not compared. */
function assertSameValue(a: Accepted, b: Accepted): void {
  if (a.entry.epoch === b.entry.epoch && a.entry.kind === b.entry.kind && a.entry.data.length === b.entry.data.length) {
    return;
  }
  const { index } = a.entry;
  throw new ConflictingReportsError(
    `slot ${index} has two values of round ${a.round}: epoch ${a.entry.epoch}, kind ${a.entry.kind} and epoch ${b.entry.epoch}, kind ${b.entry.kind}`,
  );
}

/** Whether two entries of one slot are the same value. */
export function sameValue(a: Entry, b: Entry): boolean {
  if (a === b) return true;
  if (a.epoch !== b.epoch || a.kind !== b.kind || a.data.length !== b.data.length) return false;
  for (let i = 0; i < a.data.length; i++) if (a.data[i] !== b.data[i]) return false;
  return true;
}
