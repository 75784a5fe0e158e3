/**
 * Lets `node --watch` see the modules of a child process. In a watched process, Node's loaders pass each module to
 * `process.send`. A child inherits the variable that enables this, but has no channel to the watcher.
 */

const REPORT_KEYS = ["watch:import", "watch:require"];

export function isWatched(): boolean {
  return Boolean(process.env["WATCH_REPORT_DEPENDENCIES"]) && process.connected === true;
}

/** Call it in the child. Like the watcher, it accepts and ignores any other message. */
export function captureModuleReports(onReport: (report: object) => void): void {
  process.send = (message: object, ...rest: unknown[]): boolean => {
    if (REPORT_KEYS.some((key) => key in Object(message))) onReport(message);
    const callback = rest.at(-1);
    if (typeof callback === "function") process.nextTick(callback, null);
    return true;
  };
}

/** Call it in the watched process. The callback ignores the error of a watcher that has ended. */
export function forwardModuleReport(report: object): void {
  process.send?.(report, () => undefined);
}
