/**
 * Steps are done in their order, when all before them are; compensations in reverse, and only of steps that may have been
 * done: not of one that was never begun, or that is known to have been refused.
 */
import type { TransactionChecker } from "../../transactions/history.ts";
import { STAGES } from "../../transactions/saga-history.ts";
import { violation } from "../describe.ts";
import { type SagaEffect, sagasIn } from "./saga-effects.ts";

const NAME = "saga step order";

export const sagaOrder: TransactionChecker = {
  name: NAME,
  source: "docs/guide/saga.md; Garcia-Molina and Salem 1987",
  check({ sagas }, reference) {
    const found = sagasIn(reference);
    for (const [id, { effects, record }] of found) {
      for (const [at, effect] of effects.entries()) {
        const wasAcknowledged = record.steps[effect.step]?.run === "done";
        const before = effects.slice(0, at).find((other) => isOutOfOrder(other, effect, wasAcknowledged));
        if (before === undefined) continue;
        return violation(NAME, `saga ${id}: ${textOf(before)}, before ${textOf(effect)}`);
      }
    }
    for (const { id, step, kind, program } of sagas.calls) {
      const run = found.get(id)?.record.steps[step]?.run;
      if (kind === "run" || (run !== undefined && run !== "refused")) continue;
      return violation(NAME, `saga ${id}: ${program} compensated ${step}, which was ${run ?? "never started"}`);
    }
    return null;
  },
};

function isOutOfOrder(first: SagaEffect, second: SagaEffect, wasAcknowledged: boolean): boolean {
  const stages = stageOf(first) - stageOf(second);
  // An unanswered request can arrive until its own compensation, so also after that of a parallel step.
  if (!wasAcknowledged && stages === 0 && first.step !== second.step) return false;
  // Undoing begins when nothing goes forward any more.
  if (first.kind !== second.kind) return first.kind === "compensate";
  return first.kind === "run" ? stages > 0 : stages < 0;
}

function stageOf({ step }: SagaEffect): number {
  return STAGES.findIndex((stage) => stage.includes(step));
}

function textOf({ step, kind, revision }: SagaEffect): string {
  return `${step} was ${kind === "run" ? "done" : "undone"} at revision ${revision}`;
}
