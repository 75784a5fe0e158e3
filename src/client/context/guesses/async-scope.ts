/**
 * The client's only `AsyncLocalStorage`. The files of this folder guess what a handler means, for released programs. Each
 * guess has an explicit form (`docs/reference/host-process.md`), and none may be added.
 */
import type { Clock, Scheduled } from "../../../environment.ts";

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
  disable?(): void;
  run<T>(value: V | undefined, run: () => T): T;
  getStore(): V | undefined;
}

interface Host {
  readonly process?: {
    readonly versions?: { readonly node?: string };
    readonly getBuiltinModule?: (name: string) => { readonly AsyncLocalStorage?: new <V>() => Storage<V> } | undefined;
  };
}

/** Whether an `AsyncLocalStorage` leaves the other promises of the process as fast as they were. */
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

/** Covers the gaps between tasks, and a branch that takes a lock shortly after its handler has ended. */
const IDLE_MS = 2_000;
const NO_SCOPE: AsyncScope = {};

let storage: Storage<AsyncScope> | undefined;
const users = new Set<ScopeUser>();

export function currentScope(): AsyncScope {
  return storage?.getStore() ?? NO_SCOPE;
}

export function runInScope<T>(scope: AsyncScope, run: () => T): T {
  storage ??= new (
    (globalThis as Host).process?.getBuiltinModule?.("node:async_hooks")?.AsyncLocalStorage ?? SynchronousStorage
  )<AsyncScope>();
  if (IS_ASYNC_CONTEXT_CHEAP || users.size > 0) return storage.run(scope, run);
  // Code that has outlived its attempt must not leave the storage on.
  try {
    return storage.run(scope, run);
  } finally {
    if (users.size === 0) storage.disable?.();
  }
}

/** Keeps the storage on while a worker has attempts. Before Node 24, it slows down every promise of the process. */
export class ScopeUser {
  readonly #clock: Clock;
  #attempts = 0;
  #idleTimer: Scheduled | null = null;
  #isClosed = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  retain(): void {
    if (IS_ASYNC_CONTEXT_CHEAP || this.#attempts++ > 0) return;
    this.#idleTimer?.cancel();
    users.add(this);
  }

  release(): void {
    if (IS_ASYNC_CONTEXT_CHEAP || --this.#attempts > 0) return;
    if (this.#isClosed) this.#leave();
    else this.#idleTimer = this.#clock.after(IDLE_MS, () => this.#leave());
  }

  close(): void {
    this.#isClosed = true;
    this.#idleTimer?.cancel();
    if (this.#attempts === 0) this.#leave();
  }

  #leave(): void {
    if (users.delete(this) && users.size === 0) storage?.disable?.();
  }
}
