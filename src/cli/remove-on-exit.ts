/** Removes temporary files when the process exits, or is ended by a signal that the command does not handle. */
import { rmSync } from "node:fs";
import { exitCodeOfSignal } from "./failure.ts";

/** The signals that trigger the cleanup. SIGHUP is omitted, because a listener for it would defeat `nohup`. */
const SIGNALS = ["SIGINT", "SIGTERM"] as const;
const paths = new Set<string>();

/** Removes `path` when the process exits, unless the returned object is disposed first. */
export function removeOnExit(path: string): Disposable {
  if (paths.add(path).size === 1) {
    process.on("exit", removeAll);
    for (const signal of SIGNALS) process.prependListener(signal, onSignal);
  }
  return {
    [Symbol.dispose]: () => {
      if (paths.delete(path) && paths.size === 0) stopListening();
    },
  };
}

function onSignal(signal: NodeJS.Signals): void {
  if (process.listenerCount(signal) > 1) return;
  removeAll();
  stopListening();
  process.kill(process.pid, signal);
  // PID 1 in a container ignores a signal that it does not handle.
  process.exit(exitCodeOfSignal(signal));
}

function removeAll(): void {
  for (const path of paths) rmSync(path, { force: true });
}

function stopListening(): void {
  process.off("exit", removeAll);
  for (const signal of SIGNALS) process.off(signal, onSignal);
}
