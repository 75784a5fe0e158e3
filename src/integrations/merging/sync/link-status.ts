/** Tells the application when a link last caught up and why it fails: through properties, listeners and warnings. */
import { reasonOf } from "../../../client/context/error-message.ts";
import type { Clock } from "../../../environment.ts";
import type { QuorateError } from "../../../errors.ts";
import { logOf } from "../../../shared/arguments/warning.ts";
import { inContext } from "../errors.ts";
import { STALL_MS } from "./link-end.ts";

export class LinkStatus {
  lastSyncedAt: number | null = null;
  error: QuorateError | null = null;
  readonly listeners: Set<(error: QuorateError) => unknown> = new Set();
  readonly #clock: Clock;
  readonly #description: string;
  #failingSince: number | null = null;
  /** The codes that have had a warning since the link last caught up. */
  readonly #warned = new Set<string>();

  constructor(clock: Clock, description: string) {
    this.#clock = clock;
    this.#description = description;
  }

  /** @param time a Unix time in ms, before which all writes have been copied */
  caughtUp(time: number): void {
    if (this.#warned.size > 0)
      logOf(this.#clock).warn(`${this.#description} has caught up again`, "QUORATE_REPLICA_LINK");
    this.lastSyncedAt = time;
    this.error = this.#failingSince = null;
    this.#warned.clear();
  }

  /** A brief failure gets no warning, unless it `isSerious`. Returns the error as the application sees it. */
  failed(cause: unknown, isSerious: boolean): QuorateError {
    const log = logOf(this.#clock);
    const error = inContext(this.#description, cause);
    this.error = error;
    this.#failingSince ??= this.#clock.now();
    if ((isSerious || this.#clock.now() - this.#failingSince >= STALL_MS) && !this.#warned.has(error.code)) {
      this.#warned.add(error.code);
      log.warn(`${error.message}. The link keeps trying, and each site keeps its writes`, "QUORATE_REPLICA_LINK");
    }
    for (const listener of Array.from(this.listeners)) {
      (async () => await listener(error))().catch((thrown: unknown) => {
        log.warnOnce(
          `a link's onError listener threw ${reasonOf(thrown)}`,
          "QUORATE_LISTENER_ERROR",
          this.#description,
        );
      });
    }
    return error;
  }
}
