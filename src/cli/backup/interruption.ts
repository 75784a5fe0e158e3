import { exitCodeOfSignal } from "../failure.ts";

/** SIGHUP is omitted, because a listener for it would defeat `nohup`. */
const SIGNALS = ["SIGINT", "SIGTERM"] as const;

/** Calls `report` before a signal ends the process, until the returned object is disposed. */
export function onInterruption(report: (signal: NodeJS.Signals) => void): Disposable {
  const stopListening = (): void => {
    for (const signal of SIGNALS) process.off(signal, onSignal);
  };
  const onSignal = (signal: NodeJS.Signals): void => {
    report(signal);
    stopListening();
    process.kill(process.pid, signal);
    // PID 1 in a container ignores a signal that it does not handle.
    process.exit(exitCodeOfSignal(signal));
  };
  for (const signal of SIGNALS) process.on(signal, onSignal);
  return { [Symbol.dispose]: stopListening };
}
