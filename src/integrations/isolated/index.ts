/**
 * Runs handlers in child processes, so that one that blocks, leaks or crashes cannot harm its worker.
 *
 * @packageDocumentation
 */
export type { IsolatedMessage, IsolatedStep, IsolatedTask } from "./contexts.ts";
export { type IsolatedProcesses, isolated } from "./isolated.ts";
export type { IsolatedOptions } from "./options.ts";
