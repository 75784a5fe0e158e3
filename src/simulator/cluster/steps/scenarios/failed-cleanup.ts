/** A task fails, is cancelled, fails again in a cleanup step, and is retried. Its steps snooze on the way. */
import { snooze, snoozeDelayOf } from "../../../../client/context/snooze.ts";
import { NonRetryableError } from "../../../../work/handlers/non-retryable.ts";
import { INJECTED, type Scenario } from "./scenario.ts";

const SNOOZE_MS = 60;
/** The instance's position once the cleanup can succeed. */
const REPAIRED = 1;

export const failedCleanup: Scenario = {
  property: "a failed task that is cancelled runs only its cleanup steps, and loses none",
  repairsFailures: true,
  async handler({ task, instance, note, work }) {
    const snoozeOnce = (text: string, attempt: number): void => {
      if (attempt !== 1) instance.problems.push(`a step is in attempt ${attempt} after ${text}`);
      if (instance.notes.some((each) => each.text === text)) return;
      note(text);
      snooze(SNOOZE_MS);
    };
    task.onCancel("a", work("undoA"));
    await task.step("a", work("doA"));
    task.onCancel("b", async ({ attempt }) => {
      snoozeOnce("snoozeUndoB", attempt);
      if (instance.position < REPAIRED && instance.variant % 3 > 0) throw new NonRetryableError(INJECTED);
      await work("undoB")();
    });
    try {
      await task.step("b", ({ attempt }) => {
        snoozeOnce("snoozeB", attempt);
        note("failB");
        throw new NonRetryableError(INJECTED);
      });
    } catch (error) {
      if (snoozeDelayOf(error) !== undefined) instance.problems.push("its handler has caught a snooze");
      throw error;
    }
  },
  async act(ctx, handle, instance) {
    const status = await handle.status(ctx.callOptions());
    if (status.state !== "failed") return;
    if (status.reason.startsWith("it was cancelled")) instance.position = REPAIRED;
    else await handle.cancel(ctx.callOptions());
    // The task is cancelled by now, so a retry can only repeat a failed cleanup.
    await handle.retry(ctx.callOptions());
  },
  outcome: /^TASK_CANCELLED /,
  notes: /^(doA )+((snoozeB )|(failB ))+((snoozeUndoB )|(undoB ))*(undoA )+(undoB )*$/,
  *check({ notes }) {
    const texts = notes.map(({ text }) => text);
    if (!texts.includes("undoB")) yield "its failed cleanup was lost";
  },
};
