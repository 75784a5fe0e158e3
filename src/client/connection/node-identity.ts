import type { ProcessIdentity } from "./process-identity.ts";

let identity: ProcessIdentity | undefined;

/** Returns this process's host name and ID. */
export function nodeIdentity(): ProcessIdentity {
  identity ??= { host: hostname(), pid: process.pid, timeOrigin: performance.timeOrigin, ...thread() };
  return identity;
}

function hostname(): string {
  try {
    return process.getBuiltinModule("node:os").hostname();
  } catch {
    // A sandbox may refuse the call, as Deno does without `--allow-sys`. A label is no reason to fail.
    return "unknown";
  }
}

function thread(): Pick<ProcessIdentity, "threadId"> {
  try {
    const { threadId } = process.getBuiltinModule("node:worker_threads");
    return threadId > 0 ? { threadId } : {};
  } catch {
    // A runtime without that module has no worker threads.
    return {};
  }
}
