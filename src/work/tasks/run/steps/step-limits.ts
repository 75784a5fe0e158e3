/** The limits on the number and size of a task's steps. */
import { invalidArgument } from "../../../../shared/arguments/check.ts";
import { MAX_CHUNKED_BYTES, MAX_STEP_BYTES, MAX_STEPS } from "../../format/steps/step-format.ts";

const REMEDY = "move the remaining work to a child task, or call task.continueWith() earlier";

/** @throws QuorateError `INVALID_ARGUMENT` if a task with this many steps and bytes may start no other */
export function checkCapacity(name: string, steps: number, bytes: number, chunkedBytes: number): void {
  const subject = `the step ${JSON.stringify(name)} cannot start`;
  if (steps >= MAX_STEPS) throw invalidArgument(`${subject}: a task has at most ${MAX_STEPS} steps; ${REMEDY}`);
  checkBytes(subject, bytes);
  checkBytes(subject, chunkedBytes, MAX_CHUNKED_BYTES);
}

/** @throws QuorateError `INVALID_ARGUMENT` */
export function checkBytes(subject: string, bytes: number, limit: number = MAX_STEP_BYTES): void {
  if (bytes < limit) return;
  throw invalidArgument(`${subject}: the task's results have ${bytes} bytes, limit is ${limit}; ${REMEDY}`);
}
