/** Linux discards a signal to PID 1, such as a container's main process, unless the process handles it. */
import { exitCodeOfSignal } from "./failure.ts";

/** SIGHUP stays ignored, because operators send it to a container to request a reload. */
const SIGNALS = ["SIGINT", "SIGTERM"] as const;

/** Makes PID 1 exit on a signal that has no other listener, as any other process does. */
export function restoreDefaultSignals(): void {
  // Deferred, because `newListener` is emitted before the listener is added.
  const onChange = (): void => queueMicrotask(updateListeners);
  updateListeners();
  process.on("removeListener", onChange).on("newListener", onChange);
}

/** Listens only while nothing else does, because cleanup handlers count the listeners to decide whether to exit. */
function updateListeners(): void {
  for (const signal of SIGNALS) {
    const count = process.listenerCount(signal);
    if (count === 0) process.on(signal, exit);
    else if (count > 1) process.off(signal, exit);
  }
}

function exit(signal: NodeJS.Signals): void {
  process.exit(exitCodeOfSignal(signal));
}
