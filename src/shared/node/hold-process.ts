import { nodeClock } from "./clock.ts";

/**
 * Keeps the process alive while an operation is in progress. A member's timers and sockets are unreferenced, so that an
 * embedding application can exit. Without this, the process would exit silently during a start or stop that is waiting
 * only for a timer.
 */
export async function stayAlive<T>(work: Promise<T>): Promise<T> {
  const timer = nodeClock.after(Number.POSITIVE_INFINITY, () => undefined, true);
  try {
    return await work;
  } finally {
    timer.cancel();
  }
}
