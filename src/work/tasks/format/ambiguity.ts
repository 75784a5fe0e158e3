/** The errors for retries and calls whose meaning is uncertain. */
import type { QuorateError } from "../../../errors.ts";
import { invalidArgument } from "../../../shared/arguments/check.ts";
import { type Advice, AS_CODE, messageIn, refusal, type Wording } from "./advice.ts";
import type { StepIdentity } from "./steps/step-format.ts";
import type { TaskReference } from "./task/record.ts";
import { REFUSAL_SUFFIX } from "./task/stored-text.ts";
import type { TaskError } from "./task/task-error.ts";

const MAX_INHERITED_LENGTH = 1_500;

/** Rejects an operator's call, which has changed nothing. */
export function retryRefused(id: string, problem: Advice): QuorateError {
  return refusal((say) => `the task ${id} was not retried: ${problem(say)}`);
}

const runRefusals = new WeakMap<QuorateError, RefusedCall>();

type RefusedCall = "wait" | "other";

/** Fails a task without another attempt. */
export function runRefused(problem: string, call: RefusedCall = "other"): QuorateError {
  const error = invalidArgument(problem + REFUSAL_SUFFIX);
  runRefusals.set(error, call);
  return error;
}

/**
 * Set if a refusal has ended a run. The handler never gets that error. A refused wait stays pending, as at a suspension.
 * Steps reject as at any other end of a run, so that they give back the slots of limiters.
 */
export function refusedCallOf(reason: QuorateError | null): RefusedCall | undefined {
  return reason === null ? undefined : runRefusals.get(reason);
}

/** Whether a refusal has failed a task with this reason. */
export function isAmbiguity(message: string): boolean {
  return message.endsWith(REFUSAL_SUFFIX);
}

export function uncertainOwner(method: string, name: unknown, step: string): QuorateError {
  return runRefused(
    `task.${method}(${JSON.stringify(String(name))}) may belong to the handler or to the step ` +
      `${JSON.stringify(step)}. Inside a step, call step.${method}() on the argument of its function. ` +
      `Beside running steps, use task.step(name, (step) => step.${method}(...))`,
  );
}

export function childRefused({ type }: TaskReference, error: Error, say: Wording = AS_CODE): string {
  const message = messageIn({ ...say, remedy: (remedy) => say.remedy({ type, ...remedy }) }, error);
  return `retry its child of type ${JSON.stringify(type)} first, because ${message}`;
}

/** Returns the refusal that fails a parent too, given its child's `TASK_FAILED`. */
export function inheritedRefusal({ message, cause }: TaskError): QuorateError | null {
  // An application's error can have any text.
  if (cause?.code !== "INVALID_ARGUMENT" || !isAmbiguity(message)) return null;
  // Each ancestor adds to it, and a truncated reason would lose the suffix.
  return runRefused(message.slice(-MAX_INHERITED_LENGTH, -REFUSAL_SUFFIX.length), "wait");
}

export function sharedName({ name }: StepIdentity, failed: StepIdentity, say: Wording = AS_CODE, id = ""): string {
  return (
    `several calls share the name ${JSON.stringify(name)}, ` +
    `and one of them followed the failure of ${JSON.stringify(failed.name)}, so they can get each other's steps. ` +
    `Use ${say.remedy({ action: "retryFrom", id, from: failed })}, which repeats that step with its key, ` +
    "and those that started after its failure with new keys. For new tasks, give each step its own name"
  );
}
