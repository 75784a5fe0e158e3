/**
 * Stores the result of a step's function that does not fit in one request with its effects.
 *
 *     a reservation ─▶ the chunks ─▶ the step, which has the head as its value and deletes the reservation
 *
 * A reservation tells the next holder which chunks a crash has left. It has the form of a call of another run, so that
 * the chunks are loaded and deleted as a child's are.
 */
import type { ByteString } from "../../../../shared/wire/kv.ts";
import { splitValue } from "../task/large-value.ts";
import {
  chunkPathsOf,
  encodeItem,
  headIn,
  OWN_RESULTS,
  PATHS,
  RESERVATION_RUN,
  type StepData,
  type StepIdentity,
  type StepWrites,
} from "./step-format.ts";

export interface SplitResult {
  readonly head: ByteString;
  /** Must be applied in order, before the head is stored. */
  readonly writes: readonly StepWrites[];
}

export function splitResult(type: string, value: ByteString, generation: ByteString): SplitResult {
  const { head, chunks } = splitValue(PATHS.largeResult(OWN_RESULTS), value, generation, 0);
  const child = { type, id: OWN_RESULTS };
  const reservation = encodeItem({ ...identityOf(head), state: "reset", started: 0, startedAt: 0, child, value: head });
  return { head, writes: [[reservationOf(head), reservation] as const, ...chunks].map((write) => new Map([write])) };
}

export function reservationOf(head: ByteString): ByteString {
  return PATHS.step(identityOf(head));
}

/** Returns the deletions of a result that no step has stored. */
export function discardResult(head: ByteString): StepWrites {
  return new Map([reservationOf(head), ...chunkPathsOf({ value: head })].map((path) => [path, null]));
}

/** Returns the heads that are reserved, and that neither a step nor a completion refers to. */
export function abandonedResults(data: StepData): ByteString[] {
  const [reserved, used] = [new Set<ByteString>(), new Set<ByteString>()];
  for (const [path, stored] of data) {
    const head = path.startsWith(PATHS.steps) || path.startsWith(PATHS.completions) ? headIn(stored) : null;
    if (head !== null) (path.startsWith(PATHS.reservations) ? reserved : used).add(head);
  }
  return [...reserved].filter((head) => !used.has(head));
}

function identityOf(head: ByteString): StepIdentity {
  return { run: RESERVATION_RUN, kind: "call", name: head.slice(head.indexOf(" ") + 1), occurrence: 1 };
}
