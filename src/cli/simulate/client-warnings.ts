const FAILED_MESSAGE = 'quorate: task type "account/sends"';

/**
 * Stops this thread from printing the library's warnings. The workloads provoke them on purpose, and they would read
 * like findings of the simulation. Node's own warnings are still printed.
 */
export function hideClientWarnings(): void {
  const listeners = process.listeners("warning");
  process.removeAllListeners("warning");
  process.on("warning", (warning) => {
    if (warning.name !== "QuorateWarning") for (const listener of listeners) listener(warning);
  });
  // A worker of entities has no listener that would stop the report of a failed message.
  const printError = console.error.bind(console);
  console.error = (...parts: unknown[]): void => {
    if (!String(parts[0]).startsWith(FAILED_MESSAGE)) printError(...parts);
  };
}
