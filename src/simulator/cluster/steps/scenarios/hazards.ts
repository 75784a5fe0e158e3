/** Scenarios for handlers that a replay or a suspension can mislead. `instance.position` stands for their deploys. */
import { QuorateError } from "../../../../errors.ts";
import { INJECTED, type Scenario } from "./scenario.ts";

class Declined extends Error {}

/** A stack is stored, and its paths would make a seed's run depend on the directory. */
function injected(type: new (message: string) => Error): Error {
  return Object.assign(new type(INJECTED), { stack: INJECTED });
}

export const errorClass: Scenario = {
  property: "a replay that lacks an error's class starts no second branch",
  async handler({ task, instance, work, suspend }) {
    let hasThrown = false;
    const charge = (): never => {
      hasThrown = true;
      throw injected(Declined);
    };
    const error: unknown = await task.step("charge", charge, { attempts: 1 }).catch((caught: unknown) => caught);
    if (task.signal.aborted) throw error;
    const isDeclined = instance.position > 0 ? !task.hasStep("other") : error instanceof Declined;
    if (hasThrown && !(error instanceof Declined)) instance.problems.push("the run that threw lacked the class");
    if (!isDeclined) instance.position = 1;
    const branch = isDeclined ? "declined" : "other";
    await task.step(branch, work(branch));
    await suspend();
    return true;
  },
  outcome: /^true$/,
  // Nothing binds a task that has crashed before the first step of its branch.
  notes: /^((declined )+|(other )+)$/,
};

export const lockedSteps: Scenario = {
  property: "only its holder releases a lock around steps",
  // Without the lock, every backoff would suspend the task.
  options: { perType: { concurrency: 10 } },
  async handler({ ctx, task, instance, work, suspend }) {
    const write = async ({ attempt }: { readonly attempt: number }): Promise<void> => {
      if (attempt === 1) throw injected(Error);
      await work("write")();
    };
    const use = async (hold: { readonly signal: AbortSignal }): Promise<void> => {
      let hasRead = false;
      const checkedWrite: typeof write = (step) => {
        if (!hasRead && !hold.signal.aborted) instance.problems.push("it wrote what another acquisition had read");
        return write(step);
      };
      try {
        await task.step("read", () => ((hasRead = true), work("read")()));
        await task.step("write", checkedWrite, { retry: () => 50 });
      } finally {
        const reasons = [task, hold].map(({ signal }) => String(signal.reason));
        if (reasons.some((reason) => reason.includes("is suspended"))) instance.problems.push("it was suspended");
      }
      if (instance.variant % 3 === 0) await suspend();
    };
    try {
      await ctx.quorate.lock("scenario").run(use, { signal: task.signal });
    } catch (error) {
      // The lock's session can end before the claim's.
      throw error instanceof QuorateError && !task.signal.aborted ? injected(Error) : error;
    }
    await suspend();
    return true;
  },
  // A wait begins only if the lock is lost by then. A run that ends between the two steps fails the task.
  outcome: /^true$|^TASK_FAILED .*(cannot begin while the handler holds the lock|was released after the step "read")/,
  notes: /^(read )+(write )*$/,
  *check({ variant, outcome, notes }) {
    if (!outcome?.text.includes("was released") && notes.at(-1)?.text !== "write") yield "it has not written";
    if (variant % 3 !== 0 && outcome?.text.includes("cannot begin"))
      yield "it was refused without a wait under the lock";
  },
};

export const repair: Scenario = {
  property: "hasStep frees every task after a deploy without a guard",
  async handler({ task, instance, work, suspend }) {
    const isAdded = instance.variant % 2 === 0;
    /** Negative before the unguarded deploy, and positive after its repair. */
    const version = instance.position++ - (instance.variant % 3);
    await task.step("first", work("first"));
    const guard = (): boolean => (isAdded && task.patched("changed")) || task.hasStep("changed");
    if (version > 0 ? guard() : (version === 0) === isAdded) await task.step("changed", work("changed"));
    await suspend();
    await task.step("last", work("last"));
    await suspend();
    return true;
  },
  outcome: /^true$/,
  notes: /^(first )+(changed )*(last )+$/,
};
