/**
 * Guesses whether a call comes from a cleanup, a cancelled handler, or a task that one of those has submitted.
 * `erase()` lets the tasks that such code submits run. A wrong guess makes it refuse, or treat a task like any other.
 */

import type { HandlerContext } from "./acquisitions.ts";
import { currentScope } from "./async-scope.ts";
import { currentStep, isExecuting } from "./step-scope.ts";

/** A connection that a handler or a step has opened retains its context, which therefore counts only while that code runs. */
export function isInCleanupWork(): boolean {
  const cleanupWork = (currentScope().handler as HandlerContext | undefined)?.cleanupWork;
  if (cleanupWork === undefined) return false;
  const step = currentStep();
  return step === undefined ? cleanupWork.isActive : isExecuting(step);
}

/**
 * Applies to the later calls of a cancelled handler and its steps. Its worker does not wait for it, so its own scope ends too early.
 * @param handling gives what the handler has returned, and is called in a later microtask
 */
export function onHandlerCancelled(handler: HandlerContext, handling: () => unknown): void {
  const cleanupWork = { isActive: true };
  handler.cleanupWork = cleanupWork;
  const onEnded = (): void => void (cleanupWork.isActive = false);
  Promise.resolve().then(handling).then(onEnded, onEnded);
}
