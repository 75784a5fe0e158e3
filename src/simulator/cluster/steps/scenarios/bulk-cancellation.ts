/** A tree of tasks and a graph of dependants, in two types, share a label. Any number of clients cancel them by it. */
import { hasCode } from "../../../../client/context/operation-context.ts";
import type { ClientContext } from "../../recipes/client-context.ts";
import type { Instance } from "../history.ts";
import type { Scenario, ScenarioTypes } from "./scenario.ts";

/** The instance's position once all its tasks are submitted. */
const SUBMITTED = 1;
const DEPTH = 2;
const DEPENDANTS = 4;
const UNFINISHED = ["blocked", "waiting", "running"] as const;

export const bulkCancellation: Scenario = {
  property: "a bulk cancellation makes none of its tasks fail or run",
  startsItself: true,
  hasOtherType: true,
  async handler({ type, otherType, task, input: { index, role = 0 }, instance, note, work }) {
    if (role === "dependant") return note("dependant");
    task.onCancel("undo", work(`undo${role}`));
    await task.step("do", work(`do${role}`));
    if (role === DEPTH) return await task.receive("never");
    try {
      return await task.call("child", (instance.variant >> role) & 1 ? type : otherType, { index, role: role + 1 });
    } catch (error) {
      if (!hasCode(error, "TASK_CANCELLED")) throw error;
      return await task.step("fallback", work("fallback"));
    }
  },
  async act(ctx, _handle, instance, types) {
    const { tasks } = ctx.quorate;
    if (instance.position < SUBMITTED) return await submit(ctx, instance, types);
    if (!instance.notes.some(({ text }) => text === `do${DEPTH - (instance.variant % 2)}`)) return;
    const labels = labelsOf(instance);
    await tasks.cancelAll({ labels, state: UNFINISHED, ...ctx.callOptions() });
    for await (const { id, reason } of tasks.list({ labels, state: "failed", ...ctx.callOptions() })) {
      instance.problems.push(`${id} has failed: ${reason}`);
    }
  },
  outcome: /^TASK_CANCELLED /,
  notes: /^((un)?do\d )+$/,
  *check({ notes }) {
    if (!notes.some(({ text }) => text === "undo0")) yield "its cleanup was lost";
  },
};

function labelsOf({ index }: Instance): { readonly tree: string } {
  return { tree: String(index) };
}

/** The dependants form a chain behind the root, and the last also waits for the first. Their IDs sort in the wrong order. */
async function submit(ctx: ClientContext, instance: Instance, { type, otherType }: ScenarioTypes): Promise<void> {
  const { index, variant } = instance;
  const labels = labelsOf(instance);
  const chain = [await type.submit({ index }, { id: `s${index}`, labels, ...ctx.callOptions() })];
  for (let at = 1; at <= DEPENDANTS; at++) {
    const after = at === DEPENDANTS ? [...chain.slice(1, 2), ...chain.slice(-1)] : chain.slice(-1);
    const join = (variant + at) % 3 === 0 ? "all" : "settled";
    const options = { id: `s${index}-${at}`, labels, after, join, ...ctx.callOptions() } as const;
    chain.push(await (at % 2 === 1 ? type : otherType).submit({ index, role: "dependant" }, options));
  }
  instance.position = SUBMITTED;
}
