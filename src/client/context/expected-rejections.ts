/**
 * Hides the unhandled rejections that the library causes when it aborts a handler's run. They occur in promises of the
 * application, such as that of a detached async function, which the library cannot mark as handled.
 */

import { innerErrorsOf } from "../../errors.ts";

/** Copies of the library share one set and one filter. On Bun, each would take the other's listener for a handler. */
const EXPECTED = Symbol.for("quorate.expectedRejections");
const REPORTS = Symbol.for("quorate.rejectionReports");
const FILTER = Symbol.for("quorate.rejectionFilter");

type Emit = (event: string, ...args: unknown[]) => boolean;
type Report = (wrapper: unknown) => void;

interface HostProcess {
  readonly versions?: { readonly bun?: string };
  emit: Emit;
  prependListener(event: string, listener: (reason: unknown) => void): void;
  off(event: string, listener: (reason: unknown) => void): void;
  listenerCount(event: string): number;
}

interface Host {
  [EXPECTED]?: WeakSet<object>;
  [REPORTS]?: WeakMap<object, Report>;
  readonly process?: HostProcess;
  addEventListener?(type: string, listener: (event: Event & { reason?: unknown }) => void, capture: boolean): void;
  setTimeout(callback: () => void): unknown;
}

const host = globalThis as Host;
const hiddenPromises = new WeakSet<object>();

/** The most errors that are inspected for one rejection. */
const MAX_WRAPPED_ERRORS = 10_000;

/**
 * From now on, an unhandled rejection with `reason`, or with an error that it has caused, does not end the process.
 * @param report receives such an error, whose message is the application's own
 */
export function ignoreIfUnhandled(reason: object, report?: Report): void {
  const { process } = host;
  const isFirst = host[EXPECTED] === undefined;
  (host[EXPECTED] ??= new WeakSet()).add(reason);
  if (report !== undefined) (host[REPORTS] ??= new WeakMap()).set(reason, report);
  if (process?.versions?.bun !== undefined) return isFirst ? listenOnBun(process) : undefined;
  if (typeof process?.emit === "function") filterEmit(process);
  if (isFirst) host.addEventListener?.("unhandledrejection", filterEvent, true);
}

/** For Deno and browsers. */
function filterEvent(event: Event & { reason?: unknown }): void {
  if (!isExpected(event.reason)) return;
  event.preventDefault();
  event.stopImmediatePropagation();
}

/** Bun calls listeners without `process.emit`, so the application's own listeners still see expected rejections. */
function listenOnBun(process: HostProcess): void {
  const listener = (reason: unknown): void => {
    if (isExpected(reason) || process.listenerCount("unhandledRejection") > 1) return;
    // Any listener disables Bun's default handling, so the rejection is repeated without one.
    process.off("unhandledRejection", listener);
    void Promise.reject(reason);
    host.setTimeout(() => listenOnBun(process));
  };
  process.prependListener("unhandledRejection", listener);
}

/** Whether every part of `reason` goes back to an expected error. If so, reports the errors that wrap those. */
function isExpected(reason: unknown): boolean {
  const found = new Set([reason]);
  const wrappers: object[] = [];
  let expected: object | undefined;
  try {
    for (const each of found) {
      if (typeof each !== "object" || each === null) return false;
      if (host[EXPECTED]?.has(each) === true) {
        expected = each;
        continue;
      }
      const parts = partsOf(each);
      const { cause } = each as Error;
      if (parts.length === 0 || cause !== undefined) {
        wrappers.push(each);
        found.add(cause);
      }
      if (found.size + parts.length > MAX_WRAPPED_ERRORS) return false;
      for (const part of parts) found.add(part);
    }
    if (expected === undefined) return false;
    for (const wrapper of wrappers) host[REPORTS]?.get(expected)?.(wrapper);
    return true;
  } catch {
    // A getter or proxy of the application has thrown. Its rejection is reported as usual.
    return false;
  }
}

/** Returns the errors of an `AggregateError` or a `SuppressedError`. */
function partsOf(compound: Partial<Record<"errors" | "error" | "suppressed", unknown>>): readonly unknown[] {
  if ("suppressed" in compound) return [compound.error, compound.suppressed];
  const errors = innerErrorsOf(compound);
  return Array.isArray(errors) ? errors : [];
}

/**
 * Unlike a listener, the filter leaves Node's handling of every other rejection unchanged. It is an accessor, because
 * `signal-exit`, which execa uses, assigns the `process.emit` that it saved at its import, possibly while a handler unwinds.
 */
function filterEmit(process: HostProcess): void {
  const descriptor: { readonly get?: object } | undefined = Object.getOwnPropertyDescriptor(process, "emit");
  if (descriptor?.get !== undefined && FILTER in process.emit) return;
  let emit = filtered(process.emit);
  Reflect.defineProperty(process, "emit", {
    configurable: true,
    enumerable: true,
    get: () => emit,
    set(this: object, value: Emit) {
      // An object that inherits from `process`, or has copied its properties, keeps its own.
      if (this === process) emit = filtered(value);
      else Object.defineProperty(this, "emit", { value, configurable: true, enumerable: true, writable: true });
    },
  });
}

function filtered(emit: Emit): Emit {
  if (FILTER in emit) return emit;
  // A proxy keeps the properties by which libraries recognize their own function.
  return new Proxy(emit, {
    has: (target, key) => key === FILTER || key in target,
    apply: (target, self: unknown, args: Parameters<Emit>) =>
      isHidden(args) || target.apply(self ?? host.process, args),
  });
}

function isHidden([event, subject, detail]: Parameters<Emit>): boolean {
  if (event === "unhandledRejection" && isExpected(subject)) {
    hiddenPromises.add(Object(detail) as object);
    return true;
  }
  if (event === "rejectionHandled") return hiddenPromises.has(subject as object);
  // With --unhandled-rejections=strict, a rejection is first raised as an exception.
  const isException = event === "uncaughtException" || event === "uncaughtExceptionMonitor";
  return isException && detail === "unhandledRejection" && isExpected(subject);
}
