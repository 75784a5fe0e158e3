/** Tells whether code runs inside the function of a step, which later runs of the handler skip. */

import type { ByteString } from "../../../shared/wire/kv.ts";
import { AsyncVariable } from "./async-variable.ts";

/** It references no runner, because a connection that the step opens retains its scope. */
export interface StepScope {
  readonly owner: symbol;
  readonly name: string;
  readonly effects: (readonly [key: ByteString, value: ByteString])[];
  readonly source: { readonly step: string; readonly occurrence: number; readonly execution: string };
  isOver: boolean;
}

const current = new AsyncVariable<StepScope>();

export function runInScope<T>(scope: StepScope, run: () => T): T {
  return current.run(scope, run);
}

/** Ignores the scope of another handler, which a worker inherits if a step has started it. */
export function currentScope(owner: symbol): StepScope | undefined {
  const scope = current.get();
  return scope?.owner === owner ? scope : undefined;
}
