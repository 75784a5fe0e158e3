/**
 * Checks every state of two-phase commit that is reachable within a plan's bounds. The larger plans take minutes, and
 * run only on request:
 *
 *     QUORATE_EXHAUSTIVE=all node --test src/transactions/protocol/exhaustive.search.test.ts
 */
import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { type Exploration, Explorer } from "./testing/explorer.ts";
import { assertGolden } from "./testing/golden.ts";
import type { Observed } from "./testing/model.ts";
import type { Plan } from "./testing/plan.ts";
import { longPlans, twoPhasePlans } from "./testing/plans.ts";
import { blockedStates, describeState, nonTerminatingStates } from "./testing/progress.ts";
import { type Transition, twoPhaseTransitions } from "./testing/transitions.ts";

const isLong = process.env.QUORATE_EXHAUSTIVE === "all";

function explore(plan: Plan): { explorer: Explorer; exploration: Exploration } {
  const explorer = new Explorer(plan);
  return { explorer, exploration: explorer.run() };
}

function assertNoViolation({ violation }: Exploration): void {
  if (violation === null) return;
  assert.fail(`${violation.property}: ${violation.description}\n${violation.steps.join("\n")}`);
}

/** Asserts that the table lists exactly the observed transitions. */
function assertTable(table: readonly Transition[], seen: ReadonlyMap<string, Observed>): void {
  const rows = table.map(({ role, phase, on, log, to }) => Object.values({ role, phase, on, log, to }).join(" | "));
  assert.deepEqual([...seen.keys()].sort(), rows.sort());
}

function collectObserved(seen: Map<string, Observed>, { observed }: Exploration): void {
  for (const { role, phase, on, log, to } of observed) {
    const transition = { role, phase, on, log, to };
    seen.set(Object.values(transition).join(" | "), transition);
  }
}

/** Groups the states by description, and returns one line per group with its count. */
function countByDescription(explorer: Explorer, states: readonly number[]): string[] {
  const counts = new Map<string, number>();
  for (const state of states) {
    const kind = describeState(explorer, state);
    counts.set(kind, (counts.get(kind) ?? 0) + 1);
  }
  return [...counts].map(([kind, count]) => `${kind}: ${count}`).sort();
}

function assertTerminates(explorer: Explorer): void {
  const [first] = nonTerminatingStates(explorer);
  if (first === undefined) return;
  assert.fail(`${describeState(explorer, first)} never terminates:\n${explorer.traceTo(first).join("\n")}`);
}

describe("exhaustive check of two-phase commit", () => {
  const seen = new Map<string, Observed>();
  for (const plan of [...twoPhasePlans, ...(isLong ? longPlans : [])]) {
    it(`${plan.name}: no property is violated`, () => {
      const { explorer, exploration } = explore(plan);
      assertNoViolation(exploration);
      collectObserved(seen, exploration);
      if (!plan.graph) return;
      assertTerminates(explorer);
      const blocked = countByDescription(explorer, blockedStates(explorer));
      // The protocol blocks only while a participant is prepared and the coordinator is down.
      for (const kind of blocked) assert.match(kind, /^c down .* \| .*p\d prepared/);
      assertGolden("two-phase-blocked.txt", `${blocked.join("\n")}\n`);
    });
  }

  it("the transition table lists exactly the observed timeout and crash transitions", () =>
    assertTable(twoPhaseTransitions, seen));
});
