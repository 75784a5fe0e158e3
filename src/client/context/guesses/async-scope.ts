/**
 * The client's only `AsyncLocalStorage`. The files of this folder guess what a handler means, for released programs. Each
 * guess has an explicit form (`docs/reference/host-process.md`), and none may be added.
 */

/** It follows a function through its `await`s. Timers and connections that the function creates retain it. */
export interface AsyncScope {
  /** Read by `caller-scope.ts`. */
  readonly caller?: object | undefined;
  /** Identifies the run of a task's handler. */
  readonly handler?: object;
  /** Read by `step-scope.ts`. */
  readonly step?: object;
  /** The handler or `run()` callback for which `acquisitions.ts` records locks. */
  readonly holder?: object | undefined;
}

interface Storage<V> {
  run<T>(value: V | undefined, run: () => T): T;
  getStore(): V | undefined;
}

interface Host {
  readonly process?: {
    readonly getBuiltinModule?: (name: string) => { readonly AsyncLocalStorage?: new <V>() => Storage<V> } | undefined;
  };
}

/** For runtimes without `AsyncLocalStorage`. It sees a function only until its first `await`. */
class SynchronousStorage<V> implements Storage<V> {
  #value: V | undefined;

  run<T>(value: V | undefined, run: () => T): T {
    const outer = this.#value;
    this.#value = value;
    try {
      return run();
    } finally {
      this.#value = outer;
    }
  }

  getStore(): V | undefined {
    return this.#value;
  }
}

const NO_SCOPE: AsyncScope = {};

let storage: Storage<AsyncScope> | undefined;

export function currentScope(): AsyncScope {
  return storage?.getStore() ?? NO_SCOPE;
}

export function runInScope<T>(scope: AsyncScope, run: () => T): T {
  storage ??= new (
    (globalThis as Host).process?.getBuiltinModule?.("node:async_hooks")?.AsyncLocalStorage ?? SynchronousStorage
  )<AsyncScope>();
  return storage.run(scope, run);
}
