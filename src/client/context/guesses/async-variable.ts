interface Storage<V> {
  run<T>(value: V | undefined, run: () => T): T;
  getStore(): V | undefined;
}

interface Host {
  readonly process?: {
    readonly versions?: { readonly node?: string };
    readonly getBuiltinModule?: (name: string) => { readonly AsyncLocalStorage?: new <V>() => Storage<V> } | undefined;
  };
}

/** Whether an `AsyncVariable` leaves the other promises of the process as fast as they were. */
export const IS_ASYNC_CONTEXT_CHEAP: boolean =
  Number.parseInt((globalThis as Host).process?.versions?.node ?? "", 10) >= 24;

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

/** A value that follows a function through its `await`s. Timers and connections that the function creates retain it. */
export class AsyncVariable<V> {
  /** Created on first use, because before Node 24 it slows down every promise of the process. */
  #storage: Storage<V> | undefined;

  get(): V | undefined {
    return this.#storage?.getStore();
  }

  run<T>(value: V | undefined, run: () => T): T {
    if (value === this.get()) return run();
    this.#storage ??= new (
      (globalThis as Host).process?.getBuiltinModule?.("node:async_hooks")?.AsyncLocalStorage ?? SynchronousStorage
    )<V>();
    return this.#storage.run(value, run);
  }
}
