/**
 * Resolves when no promise callbacks are pending. Node drains the microtask queue before it returns to the `nextTick`
 * queue.
 */
export function settle(): Promise<void> {
  return new Promise((resolve) => process.nextTick(resolve));
}
