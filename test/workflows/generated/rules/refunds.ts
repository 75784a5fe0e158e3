/** The rule for a refund that is both a cleanup and a step in `catch`. */
import { type Execution, type History, ROOT_ID } from "../history.ts";
import { pairedAt, withLabel } from "../refunds.ts";
import { broken, type Findings } from "./finding.ts";

/** Such a refund has one key for each charge, and a cancelled order never loses it. */
export function* refunds(history: History): Findings {
  const { order } = history.program;
  if (order === undefined) return;
  const executionsAt = (at: string): Execution[] => history.executions.filter((each) => each.at === at);
  const last = history.runs.findLast(({ taskId }) => taskId === ROOT_ID);
  const registrations = history.calls.filter(({ at }) => withLabel(at, order.refund) === at);
  for (const [at, calls] of Map.groupBy(registrations, (each) => each.at)) {
    const stepAt = withLabel(at, order.step);
    const [cleanups, steps] = [executionsAt(at), pairedAt(order, stepAt) === at ? executionsAt(stepAt) : []];
    for (const cleanup of cleanups) {
      const step = steps.at(-1);
      if (step === undefined || history.mayBeDiscarded(step, cleanup.time)) continue;
      if (step.key !== cleanup.key) yield broken("two keys", `${step.id} and ${cleanup.id}`);
      if (history.results.some(({ value }) => value === step.id)) yield broken("repeated", cleanup.id);
    }
    // After a retry or a continuation, the handler may not get to the registration again.
    const isRegistered = calls.some(
      ({ run, time }) =>
        run.scope === last?.scope && (run === last || history.retriesBetween(time, Infinity).length === 0),
    );
    const isCancelled = history.tasks.get(ROOT_ID)?.state === "cancelled" && last?.end?.by !== "continue";
    const charges = executionsAt(withLabel(at, order.charge));
    const charge = charges.find(({ key }) => key === charges.at(-1)?.key);
    if (!isCancelled || !isRegistered || charge === undefined || last?.isByOldRelease) continue;
    // The provider ignores a key that it has seen for an earlier charge or another order.
    const isNew = ({ key }: Execution): boolean =>
      history.executions.every(
        (each) => each.key !== key || (each.time > charge.time && pairedAt(order, each.at) === at),
      );
    if (![...steps, ...cleanups].some((each) => each.end?.isSuccess && isNew(each))) yield broken("lost", charge.id);
  }
}
