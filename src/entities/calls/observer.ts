/** How `checkWorkflow` learns what a call has done. */
import type { TransactionAttempt } from "../../client/kv/staging.ts";
import type { Applied, Invocation, Position } from "../core/apply.ts";
import type { Behaviour } from "../core/behaviour.ts";
import type { Effect } from "./staged-effects.ts";

/** The run of a method from which a result comes. */
export interface MethodApplied {
  readonly position: Position;
  readonly invocation: Invocation;
  readonly applied: Applied<Effect>;
}

/** Is told when a call starts. The function that it returns gets the method's run, unless the call throws or is a repetition. */
export type CallObserver = (
  type: Behaviour<Effect>,
  subject: string,
  attempt: TransactionAttempt | undefined,
) => ((run: MethodApplied) => void) | undefined;
