/** Remembers that the server, the role, the database or a pooler has refused a connection, and warns if that lasts. */
import type { Clock } from "../../../environment.ts";
import type { QuorateError } from "../../../errors.ts";
import { logOf } from "../../../shared/arguments/warning.ts";
import { classify } from "./errors.ts";
import { SPARE_WARN_MS } from "./openings.ts";

/** Each refusal costs the server a process and a line in its log. */
const RETRY_MS = 1_000;
const WARN_MS = 5_000;
/** Refusals that are further apart are separate incidents. */
const FORGET_MS = 30_000;

export class ServerLimit {
  readonly #clock: Clock;
  readonly #server: string;
  #refusals: { readonly firstAt: number; readonly lastAt: number; readonly error: QuorateError } | null = null;

  constructor(clock: Clock, server: string) {
    this.#clock = clock;
    this.#server = server;
  }

  /** The last refusal, until it is time to try again. */
  get refusal(): QuorateError | null {
    const refusals = this.#refusals;
    return refusals !== null && this.#clock.now() - refusals.lastAt < RETRY_MS ? refusals.error : null;
  }

  onAccepted(): void {
    this.#refusals = null;
  }

  /** Call it when a new connection has not responded for `SPARE_WARN_MS`, although another one works. */
  onQueued(): void {
    const problem = `a new connection to ${this.#server} has not responded for ${SPARE_WARN_MS} ms, so calls and events may be delayed`;
    const remedy = "if a pooler has no server connection for it, enlarge its pool, or set maxTotalConnections";
    logOf(this.#clock).warnOnce(`${problem}: ${remedy}`, "QUORATE_POSTGRES");
  }

  onRefused(cause: unknown): void {
    const [now, earlier] = [this.#clock.now(), this.#refusals];
    const firstAt = earlier !== null && now - earlier.lastAt < FORGET_MS ? earlier.firstAt : now;
    const error = classify(cause, this.#server);
    this.#refusals = { firstAt, lastAt: now, error };
    if (now - firstAt < WARN_MS) return;
    logOf(this.#clock).warnOnce(
      `new connections have been refused for ${WARN_MS} ms, so calls and events may be delayed: ${error.message}`,
      "QUORATE_POSTGRES",
    );
  }
}
