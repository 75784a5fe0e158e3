/**
 * Waits for all pending promise callbacks to run between two simulated events, so that computation takes no virtual
 * time. This is the only part of the simulator that depends on the host's event loop.
 */

/**
 * The number of calls after which `settle` yields to the event loop, so that Node can report unhandled rejections and
 * deliver worker thread messages.
 */
const YIELD_EVERY = 1_024;

let calls = 0;

export function settle(): Promise<void> {
  calls++;
  return new Promise((resolve) => {
    // The `nextTick` callback runs once the microtask queue is empty, at a third of the cost of an event-loop
    // iteration.
    if (calls % YIELD_EVERY === 0) setImmediate(resolve);
    else process.nextTick(resolve);
  });
}
