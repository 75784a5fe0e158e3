/**
 * Tracks a client's workers and processors, to replace or report one that a hot reload left running. A reload evaluates
 * a module again but keeps the client, so the old handler would go on taking its share of the work.
 */

import type { Clock } from "../../environment.ts";
import { invalidArgument } from "../../shared/arguments/check.ts";
import { logOf } from "../../shared/arguments/warning.ts";
import { checkEarlierClients, type Registry } from "./earlier-clients.ts";

interface Drainable {
  drain(): Promise<void>;
}

/** How a worker or processor was started. */
export interface WorkerStart {
  readonly handler: (...args: never[]) => unknown;
  readonly consumer: { readonly closing: boolean };
  readonly replace: boolean | undefined;
  /** Set by `start()` of a task definition, but not by `work()`. */
  readonly isDefinition?: boolean;
  /** Absent for topics and brokers. */
  readonly registry?: Registry;
}

export class RunningWorkers {
  readonly #clock: Clock;
  readonly #source: string;
  readonly #workers = new Map<Drainable, WorkerStart>();
  /** The starts since the calling code last awaited or returned to the event loop. */
  readonly #justStarted = new Set<WorkerStart>();

  constructor(clock: Clock, source: string) {
    this.#clock = clock;
    this.#source = source;
  }

  /** @throws QuorateError `INVALID_ARGUMENT` if the client runs a definition of this task type with another handler */
  rejectSecondDefinition(handler: WorkerStart["handler"]): void {
    for (const other of this.#workers.values()) {
      if (other.isDefinition !== true || other.consumer.closing || other.handler === handler) continue;
      throw invalidArgument(
        `${this.#source} already runs with another handler in this client, and each would get some of the tasks: ` +
          "rename one definition, drain() the first worker, or pass { replace: true } after a hot reload",
      );
    }
  }

  /** Registers and returns a new worker. Drains the earlier ones if `replace` is set, and otherwise warns if they differ. */
  track<T extends Drainable>(worker: T, start: WorkerStart): T {
    for (const [earlier, other] of this.#workers) {
      // An error that stops the earlier worker is reported by its `ended`.
      if (start.replace === true) earlier.drain().catch(() => undefined);
      if (start.replace === true || other.consumer.closing) this.#workers.delete(earlier);
      else if (!this.#isIntended(other, start)) {
        logOf(this.#clock).warnOnce(
          `${this.#source} was started with a new handler while this client still runs an earlier one, ` +
            "so both get work; after a hot reload, pass { replace: true } or drain() the old worker first; " +
            "to run several on purpose, give them the same handler function",
          "QUORATE_DUPLICATE_WORKER",
        );
      }
    }
    if (start.replace === true && start.registry !== undefined)
      checkEarlierClients(start.registry, this.#source, start.consumer);
    this.#workers.set(worker, start);
    if (this.#justStarted.size === 0) void Promise.resolve().then(() => this.#justStarted.clear());
    this.#justStarted.add(start);
    return worker;
  }

  /**
   * A loop that starts workers creates a closure for each, with equal source text. After a reload, equal text may call
   * changed code, so it counts only if nothing was awaited between the two starts.
   */
  #isIntended(earlier: WorkerStart, later: WorkerStart): boolean {
    if (earlier.handler === later.handler) return true;
    return this.#justStarted.has(earlier) && String(earlier.handler) === String(later.handler);
  }
}
