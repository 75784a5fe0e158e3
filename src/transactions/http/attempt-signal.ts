/** Captured so that fake timers that a test installs later do not stop the timeout. */
const { setTimeout, clearTimeout } = globalThis;

/**
 * Returns the signal of one HTTP request, which is aborted after `timeoutMs` or with `parent`. `release` removes
 * the timer and the listener. `AbortSignal.timeout` and `AbortSignal.any` cost more, and their timer cannot be cleared.
 */
export function attemptSignal(
  timeoutMs: number,
  parent: AbortSignal | undefined,
): { readonly signal: AbortSignal; release(): void } {
  const controller = new AbortController();
  // `serviceFetch` counts a `TimeoutError` as a failure of the instance, and any other reason as a cancellation.
  const expire = (): void =>
    controller.abort(new DOMException("The operation was aborted due to timeout", "TimeoutError"));
  const timer = setTimeout(expire, timeoutMs);
  // Only the request keeps the process alive. Outside Node, a timer may be a number.
  (timer as { readonly unref?: () => unknown }).unref?.();
  const unfollow = parent === undefined ? undefined : follow(parent, controller);
  return {
    signal: controller.signal,
    release() {
      clearTimeout(timer);
      unfollow?.();
    },
  };
}

/** The requests in flight of each signal. They share one listener, because Node walks a signal's listeners to add one. */
const attempts = new WeakMap<AbortSignal, Set<AbortController>>();

function follow(parent: AbortSignal, controller: AbortController): () => void {
  if (parent.aborted) controller.abort(parent.reason);
  const controllers = attempts.get(parent) ?? new Set();
  attempts.set(parent, controllers.add(controller));
  if (controllers.size === 1) parent.addEventListener("abort", abortAttempts);
  return () => {
    controllers.delete(controller);
    if (controllers.size === 0) parent.removeEventListener("abort", abortAttempts);
  };
}

/** `this` is not the signal on Cloudflare Workers with an older compatibility date. */
function abortAttempts(event: Event): void {
  const parent = event.target as AbortSignal;
  for (const controller of attempts.get(parent) ?? []) controller.abort(parent.reason);
}
