/**
 * Keeps stack frames out of a simulation. Tasks store the stacks of their errors, and the length of a write affects
 * how it is split and delayed. With frames, a run would depend on the directory, the build and the version of Node.
 */
import { isError } from "../../errors.ts";

const hidden = new WeakMap<Error, readonly NodeJS.CallSite[]>();
let users = 0;
let original: unknown;

/** Reduces `error.stack` to the name and message in this thread, until the result is disposed of. */
export function hideStackFrames(): Disposable {
  if (users++ === 0) {
    original = Reflect.get(Error, "prepareStackTrace");
    Error.prepareStackTrace = (error, frames) => {
      hidden.set(error, frames);
      return Error.prototype.toString.call(error);
    };
  }
  return {
    [Symbol.dispose]() {
      if (--users > 0) return;
      Reflect.set(Error, "prepareStackTrace", original);
    },
  };
}

/** Returns the stack with its hidden frames. Use it only to report a violation. */
export function fullStackOf(error: unknown): string {
  if (!isError(error)) return String(error);
  // V8 prepares the stack when it is first read.
  const stack = error.stack ?? error.message;
  return [stack, ...(hidden.get(error) ?? []).map(String)].join("\n    at ");
}

/** Gives an error its hidden frames back. Call it for an uncaught error, before that is printed. */
export function restoreFrames(error: unknown): void {
  if (isError(error) && Reflect.set(error, "stack", fullStackOf(error))) hidden.delete(error);
}
