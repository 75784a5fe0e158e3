/** Copies the error of a child for its parent. The child does not know the parent's `stepErrors`, so it always does. */
import type { Finishing } from "../state/events.ts";
import { toTaskError } from "../state/task-error.ts";
import { failureOf } from "../steps/error-copy.ts";
import type { TaskWorkerParts } from "./worker-parts.ts";

export function childFailureOf(
  { typeContext, replayOptions }: TaskWorkerParts,
  parentType: string,
  error: unknown,
): Finishing["failure"] {
  // Never `large`, because a parent reads the outcomes of all its children at once.
  const extent = replayOptions.stepErrors === "copy" ? "full" : "basic";
  // The parent may first read the error in another build, and its type may be the only one that lists the class.
  const catalogs = [typeContext.namedErrorsOf(parentType) ?? [], typeContext.errors].flat();
  const { thrown } = failureOf(error, extent, catalogs);
  const cause = typeContext.codec.cipher.storeError(toTaskError(error), thrown);
  return { cause, thrownCause: cause.isEncrypted ? undefined : thrown };
}
