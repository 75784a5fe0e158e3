/**
 * Hides the unhandled rejections that the library causes when it ends a handler's run. They occur in promises of the
 * application, such as that of a detached async function, which the library cannot mark as handled.
 */

interface HostProcess {
  emit(event: string, ...args: unknown[]): boolean;
}

interface Host {
  readonly process?: HostProcess;
}

/** The most errors that are inspected for one rejection. */
const MAX_WRAPPED_ERRORS = 10_000;

const expected = new WeakSet<object>();
let isInstalled = false;

/** From now on, an unhandled rejection with `reason`, or with an error that wraps it, does not end the process. */
export function ignoreIfUnhandled(reason: object): void {
  expected.add(reason);
  if (isInstalled) return;
  isInstalled = true;
  const { process } = globalThis as Host;
  if (typeof process?.emit === "function") filterEmit(process);
}

function isExpected(reason: unknown): boolean {
  const found = new Set([reason]);
  try {
    for (const each of found) {
      if (typeof each !== "object" || each === null) continue;
      if (expected.has(each)) return true;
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
