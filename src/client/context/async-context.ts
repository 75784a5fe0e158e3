/** Decides which values of the application's `AsyncLocalStorage`s its handlers see. */
import { currentScope, runInScope } from "./guesses/async-scope.ts";

/** Calls `run` in another async context. */
export type InContext = <T>(run: () => T) => T;

interface Resource {
  runInAsyncScope<T>(run: () => T): T;
  asyncId(): number;
  /** Deno lacks it. */
  triggerAsyncId?(): number;
}

type ResourceClass = new (type: string) => Resource;

interface Host {
  readonly process?: {
    readonly getBuiltinModule?: (name: string) => { readonly AsyncResource?: ResourceClass } | undefined;
  };
}

function resourceClass(): ResourceClass | undefined {
  try {
    return (globalThis as Host).process?.getBuiltinModule?.("node:async_hooks")?.AsyncResource;
  } catch {
    // Edge runtimes have stubs that throw.
    return undefined;
  }
}

/**
 * Node has no call that leaves every context, and a request can be the first to load this module. But a resource keeps
 * the context of its creation under symbols, so one that has only its IDs left restores none.
 * Bun and Deno keep it in a private field: there, this is the context in which the module was loaded.
 */
function emptyResource(Class: ResourceClass): Resource {
  const resource = new Class("QuorateRoot");
  const ids: unknown[] = [resource.asyncId(), resource.triggerAsyncId?.()];
  for (const key of Object.getOwnPropertySymbols(resource)) {
    if (!ids.includes(Reflect.get(resource, key))) Reflect.deleteProperty(resource, key);
  }
  return resource;
}

const AsyncResource = resourceClass();
const root = AsyncResource && emptyResource(AsyncResource);

/**
 * Calls `run` without the values of any `AsyncLocalStorage`, and keeps what it enters from the caller.
 * That includes the active span, the library's own scope and a virtual date, so set those inside it.
 */
export function withoutContext<T>(run: () => T): T {
  if (AsyncResource === undefined || root === undefined) return run();
  // With `--no-async-context-frame`, `enterWith()` changes the current resource, so no two calls may share one.
  return root.runInAsyncScope(() => new AsyncResource("QuorateHandler").runInAsyncScope(run));
}

/** The returned function restores the application's present context, but keeps the library's scope of its own caller. */
export function captureContext(): InContext {
  if (AsyncResource === undefined) return (run) => run();
  const resource = new AsyncResource("QuorateCallback");
  return (run) => {
    const scope = currentScope();
    return resource.runInAsyncScope(() => runInScope(scope, run));
  };
}
