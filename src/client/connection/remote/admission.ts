/** Passes the attempts of key-value calls through their connection's `SendWindow`. Lease renewals bypass it. */
import type { Clock } from "../../../environment.ts";
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { type AdmissionOptions, OPERATION, SESSION_WRITE, type TimeBudget } from "../../context/admission.ts";
import { WithdrawnError } from "../../context/caller.ts";
import { OperationContext } from "../../context/operation-context.ts";
import { type Outcome, SendWindow, type Ticket } from "../overload/send-window.ts";
import type { Connected } from "./member.ts";
import type { Members } from "./members.ts";

export class Admission {
  readonly #clock: Clock;
  readonly #members: Members;
  readonly #windows = new WeakMap<Connected, SendWindow>();
  #overloaded: QuorateError | null = null;

  constructor(clock: Clock, members: Members) {
    this.#clock = clock;
    this.#members = members;
  }

  /** Returns null for a call that bypasses the window. */
  enter(connected: Connected, isRead: boolean, ctx: OperationContext): Ticket | null {
    const { admission } = ctx;
    if (admission === undefined) return null;
    let window = this.#windows.get(connected);
    if (window === undefined) {
      window = new SendWindow(this.#clock);
      this.#windows.set(connected, window);
    }
    const purpose = admission.isRevocation ? "release" : admission[SESSION_WRITE];
    const budget = budgetOf(ctx, admission);
    return window.enter(purpose ?? (isRead ? "read" : "write"), budget?.budgetMs ?? Infinity, budget?.spentMs);
  }

  /** Whether the connection's own load may keep a healthy member from responding within `ms`. */
  isBusyFor(connected: Connected, ms: number): boolean {
    return this.#windows.get(connected)?.isBusyFor(ms) === true;
  }

  /** @throws QuorateError the error that ended `ctx`, or a `CallFailure` if the call should move to another member */
  async wait(connected: Connected, admitted: Promise<void>, ctx: OperationContext): Promise<void> {
    const { lastFailure } = ctx;
    this.#overloaded ??= new QuorateError(
      "TOO_MANY_REQUESTS",
      GrpcStatus.unknown,
      "not sent, because earlier calls are still waiting for the server: make fewer or smaller calls, or check the server and the network",
      { retryable: true },
    );
    ctx.lastFailure ??= this.#overloaded;
    const restartTimeout = suspendTimeout(ctx);
    const removeListener = operationOf(ctx)?.onEnd(() => ctx.cancel(new WithdrawnError()));
    try {
      await this.#members.unlessMoved(connected, ctx.race(admitted));
    } finally {
      ctx.lastFailure = lastFailure;
      removeListener?.();
      restartTimeout?.();
    }
  }

  /** @param failure the attempt's error, or null if it succeeded */
  leave(connected: Connected, ticket: Ticket, failure: unknown, ctx: OperationContext): void {
    this.#windows.get(connected)?.leave(ticket, outcomeOf(failure, ctx));
  }
}

/** Suspends a timeout that the caller did not choose, and that would only send the request to the back of the queue. */
function suspendTimeout(ctx: OperationContext): (() => void) | undefined {
  const options = ctx.admission ?? {};
  const isInternal =
    options[SESSION_WRITE] !== undefined || (options[OPERATION] !== undefined && options.timeoutMs === undefined);
  return isInternal ? ctx.suspendTimeout(budgetOf(ctx, options)?.budgetMs ?? Infinity) : undefined;
}

function operationOf({ caller }: OperationContext): OperationContext | undefined {
  return caller instanceof OperationContext ? caller : undefined;
}

function budgetOf(ctx: OperationContext, options: AdmissionOptions): TimeBudget | undefined {
  if (options[SESSION_WRITE] !== undefined) return operationOf(ctx);
  return options[OPERATION] ?? ctx;
}

function outcomeOf(failure: unknown, ctx: OperationContext): Outcome {
  if (failure === null) return "responded";
  const reason = ctx.reason ?? failure;
  const isLate = reason instanceof QuorateError && reason.status === GrpcStatus.deadlineExceeded;
  // The end of an operation reaches its request as an abort.
  return isLate || budgetOf(ctx, ctx.admission ?? {})?.budgetMs === 0 ? "timedOut" : "failed";
}
