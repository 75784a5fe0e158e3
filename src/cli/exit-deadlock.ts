/**
 * Keeps `process.exit()` from blocking for ever. Node joins V8's compiler threads when it exits. If one of them needs a
 * garbage collection, it waits for the main thread, which waits for it: https://github.com/nodejs/node/issues/54918.
 * The process then runs no signal handler, and a supervisor does not restart it.
 */
import { runtime } from "../shared/node/runtime.ts";

/** The function that waits is internal to V8, so later versions may change it. */
const LAST_NODE_MAJOR = 26;

/** Lets the optimizing compilers finish before the process exits. Use it only in a process that Quorate owns. */
export function preventExitDeadlock(): void {
  if (runtime() !== "Node" || Number.parseInt(process.versions.node, 10) > LAST_NODE_MAJOR) return;
  process.once("exit", waitForCompilers);
}

/** Unlike Node's own wait, this one allows garbage collections. */
function waitForCompilers(): void {
  const { setFlagsFromString } = process.getBuiltinModule("node:v8");
  setFlagsFromString("--allow-natives-syntax");
  try {
    process.getBuiltinModule("node:vm").runInThisContext("%WaitForBackgroundOptimization()");
  } catch {
    // If this build lacks the function, exit as any Node program does, without changing the exit code.
  }
  setFlagsFromString("--no-allow-natives-syntax");
}
