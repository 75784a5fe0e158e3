/** Describes a worker's outage for the worker registry, and keeps its gauge. */
import type { StoredOutage } from "../../handlers/worker-registry.ts";
import type { TaskPostponement } from "../format/task/record.ts";
import type { TaskWorkerParts } from "./shared/worker-parts.ts";

const MAX_MESSAGE_LENGTH = 1_024;

export class OutageReport {
  readonly #parts: Pick<TaskWorkerParts, "typeContext" | "metrics">;
  #current: { readonly plain: string; readonly stored: StoredOutage } | null = null;

  constructor(parts: Pick<TaskWorkerParts, "typeContext" | "metrics">) {
    this.#parts = parts;
  }

  /**
   * Starts or continues an outage. Returns the same object while the cause is unchanged.
   * @param cause its code becomes a metric's label, so it must be one of the library's
   */
  begin({ code, message }: TaskPostponement): StoredOutage {
    const plain = message.length > MAX_MESSAGE_LENGTH ? `${message.slice(0, MAX_MESSAGE_LENGTH - 1)}…` : message;
    if (this.#current?.plain === plain && this.#current.stored.code === code) return this.#current.stored;
    const { store, codec } = this.#parts.typeContext;
    const since = this.#current?.stored.since ?? Math.floor(store.clock.wallClock());
    const stored = { code, message: codec.cipher.storeText(plain), since };
    this.end();
    this.#current = { plain, stored };
    this.#count(code, 1);
    return stored;
  }

  /** Call it when the worker recovers or stops. Idempotent. */
  end(): void {
    if (this.#current !== null) this.#count(this.#current.stored.code, -1);
    this.#current = null;
  }

  #count(code: string, change: number): void {
    const { unavailableWorkers } = this.#parts.metrics;
    unavailableWorkers.set(code, (unavailableWorkers.get(code) ?? 0) + change);
  }
}
