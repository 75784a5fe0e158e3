/**
 * Holds the state of an instance that this process registers. Its `Registration` and the backend's `Publisher` share
 * that state.
 */
import type { Clock } from "../../../environment.ts";
import type { CallOptions, Store } from "../../connection/store.ts";
import { Health, type HealthCheck } from "./health.ts";
import { checkDescription, type InstanceDescription, type InstanceRecord } from "./instance.ts";
import { Notifier } from "./notifier.ts";

/** Keeps a backend's copy of a `LocalInstance` current, and removes it when the instance's signal is aborted. */
export interface Publisher {
  /** Publishes the instance. Resolves after the first write; later changes are written in the background. */
  start(call?: CallOptions): Promise<void>;
  /** The `LocalInstance` version that the backend has stored, or 0 if the instance might not be registered. */
  readonly storedVersion: number;
  /** Resolves when the instance has been removed. */
  readonly stopped: Promise<void>;
  /** @throws QuorateError `INVALID_ARGUMENT` if the backend cannot store the description */
  validate?(description: InstanceDescription): void;
}

export class LocalInstance {
  readonly service: string;
  readonly id: string;
  /** Names the instance in error messages. */
  readonly label: string;
  readonly clock: Clock;
  /** Notified when the instance changes, is stored or ends. */
  readonly changes: Notifier = new Notifier();
  description: InstanceDescription;
  /** The state that the application requested. A failing health check overrides only `up`. */
  mode: Pick<InstanceRecord, "state" | "reason"> = { state: "up", reason: "" };
  lastError: Error | null = null;
  readonly #health: Health;
  readonly #abortController = new AbortController();
  #version = 1;

  constructor(
    { clock, random }: Pick<Store, "clock" | "random">,
    description: InstanceDescription,
    checks: readonly HealthCheck[],
  ) {
    const { service, id = random.uint64().toString(36) } = description;
    checkDescription(id, description);
    this.service = service;
    this.id = id;
    this.label = `instance ${JSON.stringify(id)} of service ${JSON.stringify(service)}`;
    this.clock = clock;
    this.description = description;
    this.#health = new Health(clock, checks, () => this.markChanged());
  }

  get signal(): AbortSignal {
    return this.#abortController.signal;
  }

  /** Increases with each change of `record`. */
  get version(): number {
    return this.#version;
  }

  get record(): InstanceRecord {
    const { address, port, weight = 1, zone, tags = [], metadata = {} } = this.description;
    const { ok, reason } = this.#health.status;
    const state = this.mode.state === "up" && !ok ? { state: "down" as const, reason } : this.mode;
    return { address, port, weight, tags, metadata, ...state, ...(zone === undefined ? {} : { zone }) };
  }

  /** Increments the version, notifies `changes`, and returns the new version. */
  markChanged(): number {
    this.#version++;
    this.changes.notifyAll();
    return this.#version;
  }

  finish(reason: unknown): void {
    if (this.#abortController.signal.aborted) return;
    this.#health[Symbol.dispose]();
    this.#abortController.abort(reason);
    this.changes.notifyAll();
  }
}
