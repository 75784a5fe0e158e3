/** Tells an entity which task or step a context belongs to, so that the context can serve as a call ID. */
import type { Store } from "../../../client/connection/store.ts";
import type { TaskTypeContext } from "./type-context.ts";

/** A global symbol, because `quorate worker` and its handlers can load different copies of the package. */
export const REPEATED_WORK: unique symbol = Symbol.for("quorate.repeatedWork");

export interface RepeatedWork {
  /** The same in every attempt and `retry()`, and different for each submission, continuation and step. */
  readonly name: string;
  /** Absent for a mock. */
  readonly task?: {
    readonly type: string;
    readonly id: string;
    /** How long it can be retried after a failure. */
    readonly failedMs: number;
  };
  /** The task's store. Absent in a child process. */
  readonly store?: Store;
}

export function repeatedWork({ type, store, resultLeases }: TaskTypeContext, id: string, name: string): RepeatedWork {
  return { name, task: { type, id, failedMs: resultLeases.failedMs }, store };
}

export function repeatedWorkOf(context: unknown): RepeatedWork | undefined {
  return (Object(context) as { readonly [REPEATED_WORK]?: RepeatedWork })[REPEATED_WORK];
}
