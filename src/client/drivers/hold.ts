import { asContext } from "../../shared/arguments/context.ts";
import type { CallOptions } from "../connection/store.ts";
import { dispose, HoldState } from "../coordination/hold-state.ts";
import type { HeldLock } from "../coordination/interfaces.ts";
import { clientClosed } from "../session/errors.ts";
import { reportLostLock } from "../session/loss-report.ts";
import { countLostSessions } from "../telemetry/meter.ts";
import type { Granted } from "./acquisition.ts";
import { holdChannels } from "./diagnostics.ts";
import type { Lease } from "./lease.ts";
import type { Runtime } from "./runtime.ts";

/** A lock or permit that a driver granted. */
export class BackendHold implements HeldLock {
  static {
    asContext(this.prototype);
  }

  readonly what: string;
  readonly fence: bigint;
  /** The hold's lease. The CLI uses it to stop its child process before the deadline. */
  readonly lease: Pick<Lease, "heldUntil" | "ttlMs" | "lastError">;
  readonly #runtime: Runtime;
  readonly #state: HoldState;

  constructor(
    runtime: Runtime,
    { acquisition, fence, lease }: Granted,
    drop: () => Promise<void> = () => acquisition.release(),
  ) {
    acquisition.assertNotLost();
    if (runtime.callbacks.isInterrupted) throw clientClosed();
    const { description } = acquisition;
    this.what = description;
    this.fence = fence;
    this.lease = lease;
    this.#runtime = runtime;
    this.#state = new HoldState(this, {
      what: description,
      clock: runtime.clock,
      lease: acquisition,
      callbacks: runtime.callbacks,
      drop,
      assertHeldUntilRelease: () => acquisition.assertHeldUntilRelease(),
      report(event, state): void {
        countLostSessions(runtime.backend.capabilities.backend, event === "lost" ? 1 : 0);
        // A holder that has blocked the event loop may release before anything has noticed the loss.
        if (event === "lost" || (event === "released" && runtime.clock.now() >= lease.heldUntil)) {
          const why = event === "lost" ? state.reason?.message : undefined;
          reportLostLock(
            runtime.clock,
            description,
            why ?? "its lease expired before its release",
            lease.stall ?? null,
          );
        }
        const channel = holdChannels[event];
        if (!channel.hasSubscribers) return;
        channel.publish({
          backend: runtime.backend.capabilities.backend,
          what: description,
          fence,
          error: state.reason,
        });
      },
    });
  }

  get held(): boolean {
    return this.#state.held;
  }

  get signal(): AbortSignal {
    return this.#state.signal;
  }

  assertHeld(): void {
    this.#state.assertHeld();
  }

  release(options?: CallOptions): Promise<void> {
    return this.#runtime.awaited(this.#state.release(options));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return dispose(this);
  }
}
