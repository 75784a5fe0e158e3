/** Checks the workload of `routing/operations.ts` against the guarantees of `partitions.call()` and `run()`. */
import { partitionsLayout } from "../../../client/coordination/partitions/layout.ts";
import type { Coverage } from "../coverage.ts";
import type { ReferenceHistory, Violation } from "../history.ts";
import { lifetimesUnder } from "../recipes/key-lifetimes.ts";
import { type CallbackRun, PARTITIONS_NAME, type RoutingHistory, STATE_PREFIX } from "../routing/history.ts";
import { violation } from "./describe.ts";
import { type Put, putsUnder } from "./work/library-writes.ts";

/** The errors with which a call promises that nothing has run. */
const NOT_RUN: ReadonlySet<string | undefined> = new Set(["NO_INSTANCE", "ABORTED"]);

const COUNTER_BY_FAILURE: Readonly<Record<string, string>> = {
  NOT_OWNER: "routing: refused by a former owner",
  ECONNREFUSED: "routing: owner unreachable",
  ECONNRESET: "routing: response lost",
  HANDED_OVER: "routing: turned to a successor",
  redirect: "routing: redirect failed",
};

export function checkRouting(
  history: RoutingHistory,
  reference: ReferenceHistory,
  coverage: Coverage,
): Violation | null {
  for (const failure of history.calls.flatMap(({ failures }) => failures)) {
    const counter = COUNTER_BY_FAILURE[failure];
    if (counter !== undefined) coverage.hit(counter);
  }
  for (const { error } of history.runs) if (error === "FENCED") coverage.hit("routing: callback fenced");
  const writes = putsUnder(reference, STATE_PREFIX);
  return checkCalls(history, writes) ?? checkOverlap(history.runs) ?? checkFencing(history.runs, writes, reference);
}

function checkCalls({ calls, runs }: RoutingHistory, writes: readonly Put[]): Violation | null {
  const runsByCall = Map.groupBy(runs, ({ call }) => call);
  const stored = new Set(writes.map(({ value }) => runs[Number(value)]?.call));
  for (const [index, { idempotent, outcome, failures }] of calls.entries()) {
    const own = runsByCall.get(index) ?? [];
    const lines = [`failed attempts: ${failures.join(", ") || "none"}`, ...own.map(runText)];
    if (!idempotent && own.length > 1)
      return violation(
        "routed calls run at most once",
        `call ${index} is not idempotent, and ran ${own.length} times`,
        lines,
      );
    if (NOT_RUN.has(outcome) && own.length > 0)
      return violation("routed calls report their outcome", `call ${index} ran, but failed with ${outcome}`, lines);
    if (outcome === "stored" && !stored.has(index))
      return violation("routed calls report their outcome", `call ${index} was acknowledged, but not stored`, lines);
  }
  return null;
}

function checkOverlap(runs: readonly CallbackRun[]): Violation | null {
  const run = runs.find(({ overlaps }) => overlaps);
  return run ? violation("one callback for each key", `${runText(run)} began beside an earlier one`) : null;
}

function checkFencing(
  runs: readonly CallbackRun[],
  writes: readonly Put[],
  reference: ReferenceHistory,
): Violation | null {
  const { owners } = partitionsLayout(PARTITIONS_NAME);
  const holds = lifetimesUnder(reference, owners);
  for (const { value, revision } of writes) {
    const run = runs[Number(value)] as CallbackRun;
    const hold = holds.find(({ key, created }) => key === owners + run.partition && created.revision === run.fence);
    const endedAt = hold === undefined ? 0 : (hold.deleted?.revision ?? Number.POSITIVE_INFINITY);
    if (revision < endedAt) continue;
    return violation(
      "former owners are fenced",
      `${runText(run)} wrote at ${revision}, but its hold ended at ${endedAt}`,
    );
  }
  return null;
}

function runText({ call, key, owner, partition, fence }: CallbackRun): string {
  return `the callback of call ${call} for ${key} in ${owner} (partition ${partition}, fence ${fence})`;
}
