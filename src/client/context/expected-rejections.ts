/**
 * Hides the unhandled rejections that the library causes when it ends a handler's run. They occur in promises of the
 * application, such as that of a detached async function, which the library cannot mark as handled.
 */

/** Copies of the library share one set and one filter. On Bun, each would take the other's listener for a handler. */
const EXPECTED = Symbol.for("quorate.expectedRejections");

interface HostProcess {
  readonly versions?: { readonly bun?: string };
  emit(event: string, ...args: unknown[]): boolean;
  prependListener(event: string, listener: (reason: unknown) => void): void;
  off(event: string, listener: (reason: unknown) => void): void;
  listenerCount(event: string): number;
}

interface Host {
  [EXPECTED]?: WeakSet<object>;
  readonly process?: HostProcess;
  addEventListener?(type: string, listener: (event: Event & { reason?: unknown }) => void, capture: boolean): void;
  setTimeout(callback: () => void): unknown;
}

const host = globalThis as Host;

/** The most errors that are inspected for one rejection. */
const MAX_WRAPPED_ERRORS = 10_000;

/** From now on, an unhandled rejection with `reason`, or with an error that wraps it, does not end the process. */
export function ignoreIfUnhandled(reason: object): void {
  if (host[EXPECTED] === undefined) installFilter();
  host[EXPECTED] ??= new WeakSet();
  host[EXPECTED].add(reason);
}

function installFilter(): void {
  const { process } = host;
  if (process?.versions?.bun !== undefined) return listenOnBun(process);
  if (typeof process?.emit === "function") filterEmit(process);
  host.addEventListener?.("unhandledrejection", filterEvent, true);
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

function isExpected(reason: unknown): boolean {
  const found = new Set([reason]);
  try {
    for (const each of found) {
      if (typeof each !== "object" || each === null) continue;
      if (host[EXPECTED]?.has(each) === true) return true;
      for (const inner of wrappedBy(each).slice(0, MAX_WRAPPED_ERRORS - found.size)) found.add(inner);
    }
  } catch {
    // A getter or proxy of the application has thrown. Its rejection is reported as usual.
  }
  return false;
}

function wrappedBy(wrapper: Partial<Record<"cause" | "errors" | "error" | "suppressed", unknown>>): unknown[] {
  const { cause, errors } = wrapper;
  if ("suppressed" in wrapper) return [cause, wrapper.error, wrapper.suppressed];
  return Array.isArray(errors) ? [cause, ...(errors as unknown[])] : [cause];
}

/** Unlike a listener, the filter leaves Node's handling of every other rejection unchanged. */
function filterEmit(process: HostProcess): void {
  const emit = process.emit.bind(process);
  const hidden = new WeakSet<object>();
  process.emit = (event, ...args) => {
    const [subject, detail] = args;
    if (event === "unhandledRejection" && isExpected(subject)) {
      hidden.add(Object(detail) as object);
      return true;
    }
    if (event === "rejectionHandled" && hidden.has(subject as object)) return true;
    // With --unhandled-rejections=strict, a rejection is first raised as an exception.
    const isException = event === "uncaughtException" || event === "uncaughtExceptionMonitor";
    return (isException && detail === "unhandledRejection" && isExpected(subject)) || emit(event, ...args);
  };
}
