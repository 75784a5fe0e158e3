/** Copies the error of a child for its parent. The child does not know the parent's `stepErrors`, so it always does. */
import type { Finishing } from "../state/events.ts";
import { toTaskError } from "../state/task-error.ts";
import { failureOf } from "../steps/error-copy.ts";
import type { TaskWorkerParts } from "./worker-parts.ts";

export function childFailureOf({ typeContext, replayOptions }: TaskWorkerParts, error: unknown): Finishing["failure"] {
  // Never `large`, because a parent reads the outcomes of all its children at once.
  const { thrown } = failureOf(error, replayOptions.stepErrors === "copy" ? "full" : "basic");
  const cause = typeContext.codec.cipher.storeError(toTaskError(error), thrown);
  return { cause, thrownCause: cause.isEncrypted ? undefined : thrown };
}
