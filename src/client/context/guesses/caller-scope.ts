/** Tells which handler or `run()` callback a call comes from, to recognize code that waits for itself. */
import { currentScope, runInScope } from "./async-scope.ts";

/** The handlers of one worker or processor. It has no reference to them, because timers and connections retain scopes. */
export interface HandlerPool {
  readonly concurrency: number;
  /** The task type of a worker. */
  readonly type?: string;
  readonly sharedLimit?: { readonly concurrency: number } | undefined;
}

export interface CallerScope {
  /** The scope that called `run()`. A handler has none. */
  readonly parent?: CallerScope | undefined;
  readonly pool?: HandlerPool;
  readonly taskId?: string;
  /** False once the callback has returned. */
  isActive: boolean;
}

const TOP_LEVEL: CallerScope = { isActive: true };

export function runInCallerScope<T>(scope: CallerScope, run: () => T): T {
  return runInScope({ ...currentScope(), caller: scope }, run);
}

/** Returns the caller's active scopes, innermost first. */
export function callerScopes(): CallerScope[] {
  const scopes: CallerScope[] = [];
  const caller = currentScope().caller as CallerScope | undefined;
  for (let scope: CallerScope | undefined = caller ?? TOP_LEVEL; scope !== undefined; scope = scope.parent) {
    if (scope.isActive) scopes.push(scope);
  }
  return scopes;
}
