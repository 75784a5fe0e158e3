/** Reads the results of steps for the callbacks of `quorate/http`, which loads no other view. */
import type { CallOptions } from "../../../client/connection/store.ts";
import { readStepResults } from "../../tasks/admin/listing/named-steps.ts";
import type { TaskHandle } from "../../tasks/handle.ts";

/** Returns the results of a task's steps with this name, and reads nothing else. An unknown task has none. */
export function resultsOfSteps(
  { typeContext, id }: TaskHandle<unknown>,
  name: string,
  call: CallOptions,
): Promise<unknown[]> {
  return readStepResults(typeContext, id, name, call);
}
