/** Copies the error of a child for its parent. */

import type { Finishing } from "../../format/events.ts";
import { toTaskError } from "../../format/task/task-error.ts";
import { failureOf } from "../../run/errors/error-copy.ts";
import type { TaskWorkerParts } from "../shared/worker-parts.ts";

export function childFailureOf(
  { typeContext }: TaskWorkerParts,
  parentType: string,
  error: unknown,
  hasErrorSpace = false,
): Finishing["failure"] {
  // The parent may first read the error in another build, and its type may be the only one that lists the class.
  const catalogs = [typeContext.namedErrorsOf(parentType) ?? [], typeContext.errors].flat();
  const { thrown } = failureOf(error, hasErrorSpace ? "large" : "full", catalogs, typeContext.codec.classes);
  const cause = typeContext.codec.cipher.storeError(toTaskError(error), thrown);
  return { cause, thrownCause: cause.isEncrypted ? undefined : thrown };
}
