/**
 * Runs a function in the trace in which `currentTrace` was called. It has its own file, because the package's declarations
 * refer to it, and must compile without `@opentelemetry/api`.
 */
export type InTrace = <T>(run: () => T) => T;
