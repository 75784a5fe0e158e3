/**
 * Notices that a call's attempt is aborted.
 *
 * Without `onShutdown`, reading `task.signal` lets a drain requeue even a last attempt, so isolating a task with
 * `attempts: 1` could make it run twice. Such an attempt is polled instead. No other file looks behind the public context.
 */
import { clearInterval, setInterval } from "node:timers";
import { warnOnce } from "../../shared/arguments/warning.ts";
import type { Attempt } from "../../work/tasks/worker/attempt/attempt.ts";
import { attemptOf } from "../../work/tasks/worker/attempt/handler-context.ts";
import type { Kind } from "./contexts.ts";

const POLL_MS = 20;

export class AbortWatch {
  /** The shorter of a task's `runMs` and `heartbeatMs`. */
  readonly timeoutMs: number;
  /** Reports an abort now that polling would report later. */
  readonly check: () => void = () => undefined;
  readonly stop: () => void;

  /** @throws the reason of an attempt that is already aborted */
  constructor(kind: Kind, context: { readonly signal: AbortSignal }, onAbort: (reason: unknown) => void) {
    const behind = attemptOf(context);
    const attempt = behind === context ? undefined : (behind as Attempt<unknown>);
    this.timeoutMs = attempt?.timeoutMs ?? Number.POSITIVE_INFINITY;
    const facts = attempt?.facts;
    const needsPolling = facts?.isLast === true && facts.onShutdown === "default" && !facts.isAbortable;
    // An own property is a signal that the application has assigned.
    if (attempt !== undefined && needsPolling && !Object.hasOwn(context, "signal")) {
      if (attempt.reason !== null) throw attempt.reason;
      this.check = () => {
        if (attempt.reason !== null) onAbort(attempt.reason);
      };
      const timer = setInterval(this.check, POLL_MS);
      this.stop = () => clearInterval(timer);
      return;
    }
    if (kind === "task" && attempt === undefined && !Object.hasOwn(context, "signal")) {
      warnOnce(
        "isolated: the task comes from another copy of quorate, so a drain that times out runs even its last attempt " +
          'again: load one copy, or set onShutdown: "finish" for tasks that must run at most once',
        "QUORATE_ISOLATED",
      );
    }
    const { signal } = context;
    signal.throwIfAborted();
    const listener = (): void => onAbort(signal.reason);
    signal.addEventListener("abort", listener);
    this.stop = () => signal.removeEventListener("abort", listener);
  }
}
