/** Checks that steps are stored once, under their task's claim, and that every run of a handler sees the same results. */
import type { Execution } from "../../steps/history.ts";
import { existsAt, runText, type StepsChecker } from "./workflow-view.ts";

export const fencedSteps: StepsChecker = {
  name: "step writes are fenced",
  *check(view) {
    for (const [{ run, label }, { revision }] of view.stored) {
      const claim = view.claimOf(run);
      if (claim !== undefined && existsAt(claim, revision - 1)) continue;
      yield `${runText(run)} stored instruction ${label} at ${revision}, without its claim`;
    }
  },
};

export const storedSteps: StepsChecker = {
  name: "a stored step never runs again",
  *check(view) {
    const instructions = Map.groupBy(view.history.executions, ({ run, label }) => view.instructionOf(run, label));
    for (const [instruction, executions] of instructions) {
      for (const execution of executions) {
        const stored = view.stored.get(execution);
        if (stored === undefined) continue;
        const again = executions.find(
          ({ run, began, clockStopped }) =>
            run.fence > stored.revision || (began.order > stored.timestamp.order && !clockStopped),
        );
        if (again !== undefined)
          yield `${instruction} was stored at ${stored.revision}, but ran in ${runText(again.run)}`;
      }
    }
  },
};

/** This also shows that a message and a timeout never both win. */
export const sameResults: StepsChecker = {
  name: "every run sees the same results",
  *check(view) {
    const first = new Map<string, { readonly text: string; readonly run: string }>();
    for (const run of view.history.runs) {
      for (const { label, seen } of run.observations) {
        const [instruction, text] = [view.instructionOf(run, label), JSON.stringify(seen)];
        const earlier = first.get(instruction) ?? { text, run: runText(run) };
        first.set(instruction, earlier);
        if (earlier.text !== text) {
          yield `${instruction} returned ${earlier.text} to ${earlier.run}, but ${text} to ${runText(run)}`;
        }
        if (!("execution" in seen)) continue;
        const source = view.history.executions[seen.execution] as Execution;
        if (source.run.id !== run.id || source.label !== label) {
          yield `${instruction} returned the outcome of instruction ${source.label} of ${source.run.id} to ${runText(run)}`;
        }
        if (seen.kind === "result" && !view.stored.has(source)) {
          yield `${instruction} returned a result that was never stored to ${runText(run)}`;
        }
        const discards = view.discards(view.taskOf(run), label, run.fence);
        if (discards.some(({ hasFrom, revision }) => hasFrom === true && revision > source.run.fence)) {
          yield `${instruction} returned a discarded outcome to ${runText(run)}`;
        }
      }
    }
  },
};

export const idempotencyKeys: StepsChecker = {
  name: "idempotency keys are stable and unique",
  *check(view) {
    const { executions } = view.history;
    for (const [instruction, same] of Map.groupBy(executions, ({ run, label }) => view.instructionOf(run, label))) {
      const keys = new Set(same.map(({ key }) => key));
      if (keys.size > 1) yield `${instruction} had the keys ${[...keys].join(", ")}`;
    }
    for (const [key, same] of Map.groupBy(executions, (execution) => execution.key)) {
      const users = new Set(same.map(({ run, label }) => `instruction ${label} of ${run.id}`));
      if (users.size > 1) yield `the key ${key} was given to ${[...users].join(" and ")}`;
    }
  },
};
