/** Finds out whether the parent of a failed child would still use the result of a retry. */
import { logOf } from "../../../../../shared/arguments/warning.ts";
import { hasCode, type OperationContext } from "../../../../context/operation-context.ts";
import { readKeys } from "../../../../kv/multi-read.ts";
import { AS_CODE, type Remedy } from "../../format/advice.ts";
import { keysOf } from "../../format/child-outcome.ts";
import { decodeItem, PATHS, type Step } from "../../format/steps/step-format.ts";
import { decodeRecord } from "../../format/task/format.ts";
import type { TaskReference } from "../../format/task/record.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import { wordingOf } from "./client-wording.ts";

/** Returns a function that warns if the parent has moved on. Read this before the retry, and call it afterwards. */
export async function checkParent(
  typeContext: TaskTypeContext,
  id: string,
  parent: TaskReference,
  ctx: OperationContext,
): Promise<() => void> {
  const reason = await reasonOf(typeContext, id, parent, ctx).catch((error: unknown) => {
    // The retry itself needs no access to the parent.
    if (hasCode(error, "PERMISSION_DENIED", "MALFORMED")) return null;
    throw error;
  });
  return () => {
    if (reason === null) return;
    const subject = `task ${JSON.stringify(typeContext.type)}: a child was retried, but its parent ${reason}`;
    const say = wordingOf(typeContext.store.clock);
    const use = (remedy: Remedy): string => (say === AS_CODE ? say.remedy(remedy) : `use ${say.remedy(remedy)} on`);
    logOf(typeContext.store.clock).warnOnce(
      `${subject}, so the result of ${id} may go unused by the task ${parent.id} of type ` +
        `${JSON.stringify(parent.type)}; if the parent fails or has failed, ${use({ action: "retry", ...parent })} the parent, ` +
        `which also retries its failed children; otherwise ${use({ action: "cancel", id })} the child unless you want its side effects`,
      "QUORATE_PARENT_MOVED_ON",
      subject,
    );
  };
}

async function reasonOf(
  { store }: TaskTypeContext,
  id: string,
  parent: TaskReference,
  ctx: OperationContext,
): Promise<string | null> {
  const keys = keysOf(parent);
  const root = keys.steps(parent.id);
  const wanted = [keys.record(parent.id), root + PATHS.callOf(id), root + PATHS.outcome(id)];
  const found = await readKeys(store, wanted, ctx);
  const [record, call, outcome] = wanted.map((key) => found.get(key));
  if (record === undefined) return "no longer exists";
  const { state } = decodeRecord(record.key, record.value);
  if (state !== "open") return state === "failed" ? "has failed" : `is ${state}`;
  const step = call && decodeItem<Step>(call.key, call.value);
  if (step?.child?.id !== id || step.state === "reset") return "has continued without it";
  return step.state === "waiting" && outcome === undefined ? null : "already has its failure";
}
