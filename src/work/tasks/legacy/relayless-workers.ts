/**
 * Warns of the workers of 0.12, which can start a task whose replacement by `tx.submit` is committed but not yet applied.
 * They are those that run a type but not its relays.
 */
import { logOf } from "../../../shared/arguments/warning.ts";
import { outsideTrace } from "../../../shared/tracing/context.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import { describeWorker, readWorkerSettings, type WorkerSettings } from "../store/worker-settings.ts";

/** Longer than a current worker takes to start its relays. */
const CONFIRM_MS = 30_000;
const REPEAT_MS = 600_000;
const CALL = { timeoutMs: 10_000 };

/** Returns a function that starts a check, unless one was started recently. */
export function olderWorkerCheck(target: TaskTypeContext, relays: TaskTypeContext): () => void {
  const { clock } = target.store;
  let nextAt = Number.NEGATIVE_INFINITY;
  // The check is optional, and the worker reports an outage.
  const find = (): Promise<readonly WorkerSettings[]> =>
    outsideTrace(() => Promise.all([readWorkerSettings(target, CALL), readWorkerSettings(relays, CALL)])).then(
      ([all, relaying]) => all.filter(({ session }) => !relaying.some((other) => other.session === session)),
      () => [],
    );
  const confirm = async (earlier: readonly WorkerSettings[]): Promise<void> => {
    const older = (await find()).find(({ session }) => earlier.some((other) => other.session === session));
    if (older === undefined) return;
    const subject = `task ${JSON.stringify(target.type)}: a worker does not know of replacements by tx.submit`;
    const message = `${subject} (${describeWorker(older)}), and can run a task that is already replaced; upgrade it to 0.13`;
    logOf(clock).warnOnce(message, "QUORATE_SETTINGS_DIFFER", subject, { taskType: target.type });
  };
  return () => {
    if (clock.now() < nextAt) return;
    nextAt = clock.now() + REPEAT_MS;
    void find().then((found) => found.length > 0 && clock.after(CONFIRM_MS, () => void confirm(found)));
  };
}
