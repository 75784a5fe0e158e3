/** Tells whether code runs inside the function of a step, which later runs of the handler skip. */
import type { Effect } from "../state/effects.ts";

/** It references no runner, because a connection that the step opens retains its scope. */
export interface StepScope {
  readonly owner: symbol;
  readonly name: string;
  readonly effects: Effect[];
}

interface ScopeStorage {
  run<T>(scope: StepScope, run: () => T): T;
  getStore(): StepScope | undefined;
}

interface Host {
  readonly process?: {
    readonly getBuiltinModule?: (name: string) => { readonly AsyncLocalStorage?: new () => ScopeStorage } | undefined;
  };
}

/** For runtimes without `AsyncLocalStorage`. It sees a function only until its first `await`. */
class SynchronousStorage implements ScopeStorage {
  #scope: StepScope | undefined;

  run<T>(scope: StepScope, run: () => T): T {
    const outer = this.#scope;
    this.#scope = scope;
    try {
      return run();
    } finally {
      this.#scope = outer;
    }
  }

  getStore(): StepScope | undefined {
    return this.#scope;
  }
}

/** Created by the first step, because before Node 24 it slows down every promise of the process. */
let storage: ScopeStorage | undefined;

export function runInScope<T>(scope: StepScope, run: () => T): T {
  storage ??= new (
    (globalThis as Host).process?.getBuiltinModule?.("node:async_hooks")?.AsyncLocalStorage ?? SynchronousStorage
  )();
  return storage.run(scope, run);
}

/** Ignores the scope of another handler, which a worker inherits if a step has started it. */
export function currentScope(owner: symbol): StepScope | undefined {
  const scope = storage?.getStore();
  return scope?.owner === owner ? scope : undefined;
}
