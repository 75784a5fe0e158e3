/** Scenarios that check which steps run, and when. A crash may repeat any step, hence the `+` in their patterns. */
import { hasCode } from "../../../../client/context/operation-context.ts";
import { INJECTED, type Scenario } from "./scenario.ts";

/** Long enough to suspend the task. */
const LONG_BACKOFF_MS = 1_200;
const DEADLINE_MS = 800;
/** Allows for clocks that run fast. */
const DRIFT_FACTOR = 0.8;

const never = (): Promise<never> => new Promise(() => undefined);

export const retries: Scenario = {
  property: "a step keeps to its attempts, backoff and timeout",
  async handler({ ctx, task, instance, note, suspend }) {
    const run = async ({ attempt }: { readonly attempt: number }): Promise<string> => {
      note(`attempt${attempt}`);
      if (attempt === 3 && instance.variant % 2 === 0) return "returned";
      if (attempt === 1) throw new Error(INJECTED);
      await new Promise<void>((resolve) => ctx.incarnation.clock.after(60_000, resolve));
      return "late";
    };
    const retry = (attempt: number): number => (attempt === 2 ? LONG_BACKOFF_MS : 20);
    try {
      note(await task.step("flaky", run, { attempts: 3, timeoutMs: 50, retry }));
    } catch (error) {
      if (task.signal.aborted || !hasCode(error, "TIMEOUT")) throw error;
      note("caught");
    }
    await suspend();
    return true;
  },
  outcome: /^true$/,
  notes: /^(attempt1 )+(attempt2 )+(attempt3 )+((returned )+|(caught )+)$/,
  *check({ notes }, { skewMs }) {
    const firstAt = (text: string): number => Math.min(...notes.filter((n) => n.text === text).map(({ at }) => at));
    const backoffMs = firstAt("attempt3") - firstAt("attempt2");
    if (backoffMs < DRIFT_FACTOR * LONG_BACKOFF_MS - skewMs) yield `its backoff lasted only ${backoffMs} ms`;
  },
};

export const deadline: Scenario = {
  property: "a task fails at its deadline",
  options: { deadlineMs: DEADLINE_MS },
  async handler({ task, input, instance }) {
    if (instance.variant % 3 === 0) return await task.receive("never");
    if (instance.variant % 3 === 1) return await task.step("hang", never);
    await task.sleep("pause", DEADLINE_MS / 3);
    return await task.continueWith(input);
  },
  outcome: /^TASK_FAILED .*deadlineMs/,
  *check({ createdAt, outcome }, { skewMs }) {
    const ms = (outcome?.at ?? 0) - createdAt;
    if (ms < DRIFT_FACTOR * DEADLINE_MS - skewMs) yield `it failed after only ${ms} ms`;
  },
};

export const cleanup: Scenario = {
  property: "a cancellation undoes every started step, in reverse order",
  async handler({ task, work, suspend }) {
    task.onCancel("a", work("undoA"));
    await task.step("a", work("doA"));
    await suspend();
    const undo = async ({ attempt }: { readonly attempt: number }): Promise<void> => {
      if (attempt === 1) throw new Error(INJECTED);
      await work("undoB")();
    };
    task.onCancel("b", undo, { retry: () => 20 });
    await task.step("b", work("doB"));
    return await task.receive("never");
  },
  async act(ctx, handle, instance) {
    // An acknowledged cancellation is not repeated, because that could hide a lost wake-up.
    if (instance.position > 0 || instance.notes.length < instance.variant % 3) return;
    await handle.cancel(ctx.callOptions());
    instance.position = 1;
  },
  outcome: /^TASK_CANCELLED /,
  notes: /^((undoA )*|(doA )+((doB )*(undoB )+)?(undoA )+)$/,
};

export const patch: Scenario = {
  property: "a task stays on one side of a patch",
  async handler({ task, instance, note, work, suspend }) {
    const isDeployed = instance.position++ >= instance.variant % 4;
    await suspend();
    const branch = isDeployed && task.patched("change") ? "new" : "old";
    await task.step(branch, work(`${branch}Step`), { recordStart: instance.index % 2 === 0 });
    note(branch);
    await suspend();
    await suspend();
    return true;
  },
  outcome: /^true$/,
  // An old step that was never stored does not bind the task.
  notes: /^((oldStep )+(old )+|(oldStep )*(newStep )+(new )+)$/,
  *check({ index, variant, notes }) {
    const ranBoth = ["oldStep", "newStep"].every((step) => notes.some(({ text }) => text === step));
    if (index % 2 === 0 && ranBoth) yield "both branches ran despite recordStart";
    if (variant % 4 === 0 && notes.some(({ text }) => text === "old")) yield "a new task took the old branch";
  },
};

export const heldSlot: Scenario = {
  property: "holdWhileWaiting keeps a key's slot until the task ends",
  options: { perKey: { concurrency: 1, holdWhileWaiting: true } },
  async handler({ task, input, note, suspend }) {
    note("run");
    await suspend();
    return input.received !== undefined || (await task.continueWith({ ...input, received: [] }));
  },
  outcome: /^true$/,
  *check({ index, notes }, { all }) {
    const [first, last] = [notes[0]?.fence ?? 0, notes.at(-1)?.fence ?? 0];
    for (const other of all) {
      const overlaps = other.index !== index && other.notes.some(({ fence }) => first <= fence && fence <= last);
      if (overlaps) yield `s${other.index} ran between the revisions ${first} and ${last}`;
    }
  },
};

export const race: Scenario = {
  property: "the loser of a race does not run after its compensation",
  async handler({ task, instance, note, work }) {
    const lose = (): Promise<never> => {
      note("loser");
      return instance.variant % 2 === 0 ? never() : Promise.reject(new Error(INJECTED));
    };
    const { winner } = await task.race({
      loser: task.step("loser", lose, { attempts: 1_000, retry: () => 150 }),
      timer: task.sleep("timer", 200),
    });
    await task.step("compensate", work("compensate"));
    // A running loser prevents a suspension, so a failure causes the replay.
    if (task.attempt === 1) throw new Error(INJECTED);
    await task.sleep("linger", 200);
    return winner;
  },
  outcome: /^"timer"$/,
  notes: /^(loser )*(compensate )+$/,
};
