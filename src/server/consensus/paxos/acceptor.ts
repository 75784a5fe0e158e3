/**
 * The Paxos acceptor: stores accepted values in log slots.
 *
 *     ............ decided | undecided ................................ last
 *     final values         | values with their rounds (ballots.ts), and holes
 *
 * Values of the promised round or a later one are accepted in any slot order (`accept` lists the exceptions). A skipped
 * slot remains a hole until its own value arrives. In a round, an acceptor acknowledges only the contiguous slots after
 * its decided index that it accepted in that round, and only those count toward a decision. A slot is therefore never
 * decided before an earlier slot, and the data that a member must never lose is always a prefix of its log (see
 * docs/internals/paxos.md, "Holes").
 */

import { formatId } from "../common/format-id.ts";
import { type Entry, EntryKind } from "../engine.ts";
import { decodeMembershipEntry } from "../membership.ts";
import { decide } from "./decided.ts";
import { type Accepted, dropDecreasingEpochs } from "./monotonic-epochs.ts";
import type { PaxosState } from "./state.ts";
import { sameValue } from "./value-selection.ts";

/**
 * How far beyond the end of the log a slot may be and still be accepted. This is far more than a leader has in flight.
 */
const maxGap = 4096;

const emptyData = new Uint8Array(0);

/** Returns the last slot of the contiguous prefix that is decided or was accepted in this round. */
export function lastContiguousSlot(s: PaxosState, round: number): number {
  const { decided, ballots, log } = s;
  if (decided === log.lastIndex || ballots.at(decided + 1) !== round) return decided;
  return ballots.lastSlotOfRun(decided + 1, log.lastIndex);
}

/** Returns the first slot after a gap that was accepted in this round, or 0 if there is none. */
export function firstSlotAfterGap(s: PaxosState, round: number): number {
  const lastContiguous = lastContiguousSlot(s, round);
  return lastContiguous === s.log.lastIndex ? 0 : s.ballots.nextRunStart(round, lastContiguous);
}

/**
 * Returns the contents of the slots from `firstSlot` to the end of the log, with null for a hole. All must be
 * undecided.
 */
export function undecidedSlots(s: PaxosState, firstSlot: number): (Accepted | null)[] {
  const slots: (Accepted | null)[] = [];
  for (let index = firstSlot; index <= s.log.lastIndex; index++) slots.push(slotAt(s, index));
  return slots;
}

function slotAt(s: PaxosState, index: number): Accepted | null {
  const entry = s.log.at(index);
  const round = s.ballots.at(index);
  return entry === null || round === 0 ? null : { entry, round };
}

/**
 * Accepts values for consecutive slots in the promised round. Leading slots that are decided, or were already accepted
 * in this round, are left unchanged. Returns false if the values contradict those slots, are too far ahead of the log,
 * or would make the epochs of this round's values decrease.
 */
export function accept(s: PaxosState, from: bigint, round: number, entries: readonly Entry[]): boolean {
  const { log, ballots } = s;
  let i = 0;
  for (; i < entries.length; i++) {
    const { index, epoch } = entries[i] as Entry;
    if (index > log.lastIndex || (index > s.decided && ballots.at(index) !== round)) break;
    const localEpoch = log.epochAt(index);
    if (localEpoch === null || localEpoch === epoch) continue;
    s.notice("warn", `refused values from ${formatId(from)} that conflict with the local value in slot ${index}`, {
      localEpoch,
      receivedEpoch: epoch,
    });
    return false;
  }
  const firstEntry = entries[i];
  if (firstEntry === undefined) return true;
  if (firstEntry.index > log.lastIndex + maxGap) return false;
  if (firstEntry.index === log.lastIndex + 1 && firstEntry.epoch >= log.lastEpoch) {
    if (ballots.extend(firstEntry.index, round)) s.saveState();
    for (; i < entries.length; i++) append(s, entries[i] as Entry);
    return true;
  }
  if (mergeIntoUndecidedSlots(s, round, i === 0 ? entries : entries.slice(i))) return true;
  s.notice("warn", `refused values from ${formatId(from)} whose epochs decrease`, {
    index: firstEntry.index,
    epoch: firstEntry.epoch,
  });
  return false;
}

/**
 * Merges values into the undecided slots, at any position, and drops values that cannot have been chosen.
 * Returns false and changes nothing if the epochs of one round's values would decrease, which no leader proposes.
 */
function mergeIntoUndecidedSlots(s: PaxosState, round: number, entries: readonly Entry[]): boolean {
  const firstSlot = s.decided + 1;
  const slots = undecidedSlots(s, firstSlot);
  for (const entry of entries) {
    const offset = entry.index - firstSlot;
    while (slots.length < offset) slots.push(null);
    const existing = s.log.at(entry.index);
    // If the value is unchanged, keep the stored entry so that only its round has to be written.
    slots[offset] = { entry: existing !== null && sameValue(existing, entry) ? existing : entry, round };
  }
  const monotonic = dropDecreasingEpochs(slots, s.log.epochAt(s.decided) ?? 0);
  if (monotonic !== null) replaceUndecidedSlots(s, monotonic);
  return monotonic !== null;
}

/** Replaces the contents of the undecided slots. The log is rewritten only from the first slot that differs. */
export function replaceUndecidedSlots(s: PaxosState, slots: readonly (Accepted | null)[]): void {
  const firstSlot = s.decided + 1;
  let length = slots.length;
  while (length > 0 && slots[length - 1] === null) length--;
  let epoch = s.log.epochAt(s.decided) ?? 0;
  const rounds: number[] = [];
  let retained = 0;
  const toAppend: Entry[] = [];
  for (let offset = 0; offset < length; offset++) {
    const slot = slots[offset] ?? null;
    const index = firstSlot + offset;
    rounds.push(slot?.round ?? 0);
    epoch = slot?.entry.epoch ?? epoch;
    const existing = s.log.at(index);
    const unchanged =
      slot === null ? existing?.kind === EntryKind.hole && existing.epoch === epoch : existing === slot.entry;
    if (unchanged && retained === offset) retained++;
    else toAppend.push(slot?.entry ?? { epoch, index, kind: EntryKind.hole, data: emptyData });
  }
  if (firstSlot + retained <= s.log.lastIndex) {
    logDropped(s, slots, firstSlot, firstSlot + retained);
    truncateFrom(s, firstSlot + retained);
  }
  for (const entry of toAppend) append(s, entry);
  if (s.ballots.replace(firstSlot, rounds)) s.saveState();
}

/** Emits a notice with the number of stored values from `truncateIndex` on that `slots` does not keep. */
function logDropped(
  s: PaxosState,
  slots: readonly (Accepted | null)[],
  firstSlot: number,
  truncateIndex: number,
): void {
  let dropped = 0;
  for (let index = truncateIndex; index <= s.log.lastIndex; index++) {
    const existing = s.log.at(index);
    if (existing?.kind !== EntryKind.hole && slots[index - firstSlot]?.entry !== existing) dropped++;
  }
  if (dropped > 0)
    s.notice("info", `truncating ${dropped} uncommitted entries from slot ${truncateIndex}`, { index: truncateIndex });
}

/** Appends an entry to the log. The caller records its round in `s.ballots`. */
export function append(s: PaxosState, entry: Entry): void {
  s.log.append(entry);
  if (entry.kind === EntryKind.membership) {
    s.memberships.append(entry.index, decodeMembershipEntry(entry.data).membership);
  }
}

function truncateFrom(s: PaxosState, index: number): void {
  s.log.truncateFrom(index);
  s.memberships.truncateFrom(index);
  s.writes.recordTruncation(index);
}

/**
 * Records the decided index announced by the current round's leader, and decides the slots up to it that this member
 * accepted contiguously in that round. A slot accepted in an earlier round may contain a different value, so it stays
 * undecided.
 */
export function learnDecided(s: PaxosState, leaderDecided: number): void {
  if (leaderDecided > s.leaderDecided) s.leaderDecided = leaderDecided;
  if (s.leaderDecided <= s.decided) return;
  const index = Math.min(s.leaderDecided, lastContiguousSlot(s, s.round));
  if (index > s.decided) decide(s, index);
}
