/**
 * Checks that a client passes a barrier or latch only if that barrier or latch was open at some point during the wait.
 * A client passes a double barrier only if the required number of parties were present at the same time, at some point
 * after the client arrived.
 */
import type { ReferenceHistory, Violation } from "../../history.ts";
import { PARTIES } from "../../recipes/counter-operations.ts";
import type { PassedWait, RecipeChecker, RecipeHistory } from "../../recipes/history.ts";
import { type KeyLifetime, lifetimesUnder } from "../../recipes/key-lifetimes.ts";
import { violation } from "../describe.ts";
import { groupBy, holdingText } from "./describe.ts";

const NAME = "barriers";

export const barriers: RecipeChecker = {
  name: NAME,
  source: "client/coordination/barrier.ts, latch.ts, double-barrier.ts",
  check: (history, reference) => checkWaits(history, reference) ?? checkRounds(history, reference),
};

function checkWaits({ waits }: RecipeHistory, reference: ReferenceHistory): Violation | null {
  for (const wait of waits) {
    if (wait.openWith === null ? wasAbsent(wait, reference) : wasSet(wait, reference)) continue;
    const { program, key, began, passed } = wait;
    const when = `from ${began.at} ms on and passed at ${passed.at} ms`;
    return violation(NAME, `${program} waited at ${key} ${when}, but it was never open during the wait`);
  }
  return null;
}

/** Returns true if the latch opened before the wait returned. An open latch never closes again. */
function wasSet({ key, openWith, passed }: PassedWait, { changes }: ReferenceHistory): boolean {
  return changes.some(
    ({ events, committed }) =>
      committed.order < passed.order && events.some(({ kv }) => kv.key === key && kv.value === openWith),
  );
}

function wasAbsent({ key, began, passed }: PassedWait, reference: ReferenceHistory): boolean {
  const closed = lifetimesUnder(reference, key).findLast(({ created }) => created.timestamp.order < began.order);
  if (closed === undefined) return true;
  return closed.deleted !== null && closed.deleted.timestamp.order < passed.order;
}

function checkRounds({ holdings }: RecipeHistory, reference: ReferenceHistory): Violation | null {
  const entries = holdings.filter(({ resource }) => resource.startsWith("double barrier "));
  for (const [prefix, barrierEntries] of groupBy(entries, ({ key }) => key.slice(0, key.lastIndexOf("/") + 1))) {
    const lifetimes = lifetimesUnder(reference, prefix);
    for (const entry of barrierEntries) {
      const met = lifetimes.some(
        ({ created: { revision, timestamp } }) =>
          revision >= entry.fence && timestamp.order < entry.granted.order && countAt(lifetimes, revision) >= PARTIES,
      );
      if (!met) return violation(NAME, `${holdingText(entry)} passed before ${PARTIES} parties had arrived`);
    }
  }
  return null;
}

/** Returns the number of keys that exist at `revision`. */
function countAt(lifetimes: readonly KeyLifetime[], revision: number): number {
  return lifetimes.filter(
    ({ created, deleted }) => created.revision <= revision && (deleted === null || deleted.revision > revision),
  ).length;
}
