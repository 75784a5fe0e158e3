/** Refuses Quorate's calls inside an entity's method, which may run several times for one call. */
import { GrpcStatus, QuorateError } from "../../errors.ts";

/** One run of a method. It records a refusal, because an asynchronous call makes that a rejection, which the method misses. */
export interface MethodRun {
  readonly subject: string;
  refusal: QuorateError | null;
}

let running: MethodRun | null = null;

export function isInMethod(): boolean {
  return running !== null;
}

/** @throws QuorateError `FAILED_PRECONDITION` inside a method */
export function refuseInMethod(): void {
  if (running === null) return;
  running.refusal ??= new QuorateError(
    "FAILED_PRECONDITION",
    GrpcStatus.failedPrecondition,
    `${running.subject} may run again, so it cannot call Quorate: use submit() or send() of its first argument`,
  );
  throw running.refusal;
}

/** Runs synchronous code as a part of a method or, with null, as the library's own. */
export function runAs<T>(method: MethodRun | null, run: () => T): T {
  const outer = running;
  running = method;
  try {
    return run();
  } finally {
    running = outer;
  }
}
