import type { Clock, Scheduled } from "../../environment.ts";

/**
 * Wraps a clock so that pending I/O is processed before a due timer fires.
 *
 * After an event-loop stall, timers fire before the input that arrived during the stall is read. Calls whose responses
 * arrived long ago would time out, and renewed leases would be considered lost. So if input is pending when a timer is
 * due, the timer waits until that input has been fully processed.
 *
 * @param pollInput processes pending input, and returns true if there was any. If the runtime reads the input itself,
 * as with sockets, it should always return true: the runtime reads before it runs `soon` callbacks.
 */
export function ioFirstClock(clock: Clock, pollInput: () => boolean): Clock {
  return {
    now: () => clock.now(),
    wallClock: () => clock.wallClock(),
    soon: (run) => clock.soon(run),
    afterEvent: (run) => clock.afterEvent(run),
    hasSpareMemory: () => clock.hasSpareMemory?.(),
    after(delayMs: number, run: () => void, held?: boolean): Scheduled {
      let isCancelled = false;
      const onDue = (): void => {
        if (!pollInput()) return run();
        clock.soon(() => {
          if (!isCancelled) run();
        });
      };
      const timer = clock.after(delayMs, onDue, held);
      return {
        cancel: () => {
          isCancelled = true;
          timer.cancel();
        },
      };
    },
  };
}
