/**
 * Each saga is done whole, or undone whole: of one that is done every step was done once and none undone; of one that was
 * compensated whatever was done is undone. And it ended as programs were told.
 */
import type { TransactionChecker } from "../../transactions/history.ts";
import { STAGES } from "../../transactions/saga-history.ts";
import { violation } from "../describe.ts";
import { sagasIn, type TrueSaga } from "./saga-effects.ts";

const NAME = "sagas are done whole, or undone whole";

export const wholeSagas: TransactionChecker = {
  name: NAME,
  source: "docs/guide/saga.md; Garcia-Molina and Salem 1987",
  check({ sagas }, truth) {
    const found = sagasIn(truth);
    for (const { id, fate, cancelled, told } of sagas.started) {
      const saga = found.get(id);
      if (saga === undefined) {
        if (fate === "acknowledged") return violation(NAME, `saga ${id} was started, and there is none`);
        continue;
      }
      const { state } = saga.record;
      if (told !== "nothing" && told !== state)
        return violation(NAME, `saga ${id} is ${state}, and was told as ${told}`);
      if (cancelled && state !== "compensated")
        return violation(NAME, `saga ${id} was cancelled in time, and is ${state}`);
      const wrong = wrongSteps(saga);
      if (wrong.length > 0) return violation(NAME, `saga ${id} is ${state}`, wrong);
    }
    return null;
  },
};

function wrongSteps({ record, effects }: TrueSaga): string[] {
  return STAGES.flat().flatMap((step) => {
    const times = (kind: "run" | "compensate"): number =>
      effects.filter((effect) => effect.step === step && effect.kind === kind).length;
    const [done, undone] = [times("run"), times("compensate")];
    const isRight = record.state === "done" ? done === 1 && undone === 0 : done <= 1 && undone === done;
    return isRight ? [] : [`${step} was done ${done} times, and undone ${undone} times`];
  });
}
