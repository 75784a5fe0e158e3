/** Applies a `SendWindow` to a backend's calls. Releases, renewals and acknowledgements never wait for the window. */
import type { Outcome, SendWindow } from "../connection/overload/send-window.ts";
import type { OperationContext } from "../context/operation-context.ts";

/** Calls `send` once the window has capacity. Rejects as soon as `ctx` ends. */
export async function sendAdmitted<T>(window: SendWindow, ctx: OperationContext, send: () => Promise<T>): Promise<T> {
  const ticket = window.enter("write", ctx.remainingMs);
  try {
    if (ticket.admitted !== null) {
      await ctx.race(ticket.admitted);
      ctx.throwIfDone();
    }
    const result = await ctx.race(send());
    window.leave(ticket, "responded");
    return result;
  } catch (error) {
    window.leave(ticket, failureOf(ctx));
    throw error;
  }
}

/** Calls `send` at once, but counts it as load, so that new calls leave capacity for it. */
export async function sendCounted(window: SendWindow, send: () => Promise<unknown>): Promise<void> {
  const ticket = window.count();
  try {
    await send();
  } finally {
    // A release may need no request at all, so its latency is not a sample.
    window.leave(ticket, "failed");
  }
}

/** The outcome of a call that has ended without a response. */
export function failureOf(ctx: OperationContext): Outcome {
  return ctx.remainingMs === 0 ? "timedOut" : "failed";
}
