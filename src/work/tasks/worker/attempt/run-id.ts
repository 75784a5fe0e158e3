/** Identifies one submission of a task, or one continuation. It is the same in every attempt and `retry()`. */
import type { Delivery } from "../../../queue/delivery/delivery.ts";
import type { Job } from "../../format/task/record.ts";

/** An own property of a handler's context, so that a spread and another copy of the package can read it. */
export const RUN_ID: unique symbol = Symbol.for("quorate.runId");

/** Takes a handler's context or its `Attempt`. Returns undefined for a mock. */
export function runIdOf(context: object): string | undefined {
  const { delivery, [RUN_ID]: id } = context as { readonly delivery?: Delivery<Job>; readonly [RUN_ID]?: string };
  return id ?? delivery?.value?.run ?? delivery?.messageId;
}
