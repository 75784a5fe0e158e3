/** Sets of processes, represented as sorted arrays so that they are plain data and can be compared structurally. */
import { assert } from "../../errors.ts";
import type { ProcessId } from "./machine.ts";

export function withProcess(set: readonly ProcessId[], id: ProcessId): readonly ProcessId[] {
  return set.includes(id) ? set : [...set, id].sort();
}

export function without(set: readonly ProcessId[], removed: readonly ProcessId[]): readonly ProcessId[] {
  return set.filter((id) => !removed.includes(id));
}

/**
 * Validates and sorts a participant list.
 * @throws InvariantViolation if it is empty or contains a duplicate
 */
export function checkedParticipants(participants: readonly ProcessId[]): readonly ProcessId[] {
  assert(participants.length > 0, "a transaction needs at least one participant");
  const sorted = [...participants].sort();
  for (const [index, id] of sorted.entries()) {
    assert(id !== sorted[index + 1], `participant "${id}" is named twice: name each once`);
  }
  return sorted;
}
