/** Safety properties that must hold in every state of a run. They are checked on the histories of the processes. */
import type { ProcessId } from "../machine.ts";
import { bitOf, type History, latestOf } from "./history.ts";

export interface Observation {
  readonly id: ProcessId;
  readonly history: History;
  /** True if the process is up and has no transaction or write in progress. */
  readonly isIdle: boolean;
}

export type Fault = readonly [property: string, description: string];

/**
 * Returns the first violated property, or null.
 * @param all the coordinator, followed by the participants
 * @param faultFree true if there has been no crash, timeout or "no" vote
 */
export function check(all: readonly Observation[], faultFree: boolean): Fault | null {
  let committed = 0;
  let aborted = 0;
  for (const { history } of all) {
    committed |= history.committed;
    aborted |= abortedOf(history);
  }
  if ((committed | aborted) === 0) return null;
  return (
    stability(all) ??
    atomicity(all, committed & aborted) ??
    validity(all, committed) ??
    (faultFree && aborted !== 0
      ? ["validity", `epoch ${latestOf(aborted)} is aborted although nothing failed`]
      : null) ??
    nothingForgotten(all, committed)
  );
}

/** Returns the aborted epochs, except those with a read-only vote, where there was nothing to abort. */
function abortedOf({ aborted, readOnly }: History): number {
  return aborted & ~readOnly;
}

/** A process never reports or applies two different outcomes for the same epoch. */
function stability(all: readonly Observation[]): Fault | null {
  for (const { id, history } of all) {
    const both = history.committed & abortedOf(history);
    if (both !== 0) return ["stability", `${id} has epoch ${latestOf(both)} both committed and aborted`];
  }
  return null;
}

/** No two processes have different outcomes for the same epoch. */
function atomicity(all: readonly Observation[], both: number): Fault | null {
  if (both === 0) return null;
  const epoch = latestOf(both);
  const processesWith = (outcome: "committed" | "aborted"): string =>
    all
      .filter(({ history }) => ((outcome === "aborted" ? abortedOf(history) : history.committed) & bitOf(epoch)) !== 0)
      .map(({ id }) => id)
      .join(", ");
  return [
    "atomicity",
    `epoch ${epoch} is committed by ${processesWith("committed")}, and aborted by ${processesWith("aborted")}`,
  ];
}

/** A transaction commits only if every participant voted yes or read-only. */
function validity(all: readonly Observation[], committed: number): Fault | null {
  for (const { id, history } of all.slice(1)) {
    const against = committed & ~(history.yes | history.readOnly);
    if (against !== 0) return ["validity", `epoch ${latestOf(against)} is committed, and ${id} has not agreed`];
  }
  return null;
}

/** An idle participant has applied the commit of every committed transaction for which it voted yes. */
function nothingForgotten(all: readonly Observation[], committed: number): Fault | null {
  for (const { id, history, isIdle } of all.slice(1)) {
    const forgotten = isIdle ? committed & history.yes & ~history.committed : 0;
    if (forgotten !== 0)
      return ["nothing forgotten", `${id} is idle but has not applied the commit of epoch ${latestOf(forgotten)}`];
  }
  return null;
}
