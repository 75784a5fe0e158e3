/** The public handle of a registered instance, on any backend. A `Publisher` writes the instance to the backend. */

import { checkOptions, invalidArgument, MISPLACED, nested, pick, type Spec } from "../../../shared/arguments/check.ts";
import { asContext } from "../../../shared/arguments/context.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { logOf } from "../../../shared/arguments/warning.ts";
import type { CallOptions, Store } from "../../connection/store.ts";
import { hasCode, OperationContext } from "../../context/operation-context.ts";
import { released } from "./errors.ts";
import { type HealthCheck, healthCheck } from "./health.ts";
import { checkDescription, type InstanceChange, type InstanceDescription, type InstanceState } from "./instance.ts";
import { LocalInstance, type Publisher } from "./local-instance.ts";
import { CHANGE, DESCRIPTION } from "./option-rules.ts";

/** An instance to register, with its health checks. */
export interface RegisterOptions extends InstanceDescription {
  /** Health checks that must all pass. Default: none, so the instance is up while its session is alive. */
  readonly checks?: readonly HealthCheck[];
}

const validChange = nested<Omit<InstanceDescription, "service" | "id">>({
  ...CHANGE,
  address: is.nonEmptyText,
  port: is.safeInteger,
});

export const REGISTER: Spec<RegisterOptions & { session: unknown }> = {
  ...DESCRIPTION,
  checks: is.listOf(healthCheck),
  session: is.session,
  [MISPLACED]: { ttl: "an instance is registered as long as its session lives; set sessionTtlMs, or pass session" },
};

/** How long disposal at the end of an `await using` block waits for an unresponsive store. */
const DISPOSE_TIMEOUT_MS = 5_000;
/** How long a change waits in silence for an instance that is no longer registered. */
const UNREGISTERED_MS = 5_000;
const CHECK_MS = 1_000;

/** The spellings of 0.0.0.0 and ::, including the IPv4-mapped one. */
const WILDCARD = /^\[?(?:[0:.]+|[0:]+:ffff:(?:0\.0\.0\.0|0+:0+))(?:%.+?)?\]?$|^\*$/i;
/** An IPv6 address without brackets has at least two colons, so it does not match. */
const WITH_PORT = /^(?:[^:]*|\[.*\]):[^:\]]*$/;

/** Not part of `checkDescription`, because instances that earlier releases have registered must still be listed. */
function checkNewAddress({ service, address }: InstanceDescription): void {
  if (WITH_PORT.test(address) && !address.includes("/")) {
    throw invalidArgument(
      `service ${JSON.stringify(service)} has the address ${JSON.stringify(address)}, which includes a port: give only the host as address, and the number as port`,
    );
  }
  if (!WILDCARD.test(address)) return;
  throw invalidArgument(
    `service ${JSON.stringify(service)} has the wildcard address ${JSON.stringify(address)}, which other machines cannot call: register this machine's IP address or host name, or 127.0.0.1 if all callers run on it`,
  );
}

/** The handle of a registered instance. The registration lasts until `release()` or until the process exits. */
export class Registration implements AsyncDisposable {
  static {
    asContext(this.prototype);
  }

  readonly service: string;
  readonly id: string;
  readonly #local: LocalInstance;
  readonly #publisher: Publisher;

  /**
   * @internal Resolves when the instance is stored.
   * @throws QuorateError `TAKEN`, `INVALID_ARGUMENT` or the backend's error
   */
  static async open(
    environment: Pick<Store, "clock" | "random">,
    publisherOf: (local: LocalInstance) => Publisher,
    { checks = [], ...description }: RegisterOptions,
    call?: CallOptions,
  ): Promise<Registration> {
    checkNewAddress(description);
    const local = new LocalInstance(environment, description, checks);
    try {
      const publisher = publisherOf(local);
      publisher.validate?.(description);
      await publisher.start(call);
      return new Registration(local, publisher);
    } catch (error) {
      local.finish(error);
      throw error;
    }
  }

  private constructor(local: LocalInstance, publisher: Publisher) {
    this.service = local.service;
    this.id = local.id;
    this.#local = local;
    this.#publisher = publisher;
  }

  /** Aborted when the registration ends permanently, with a `QuorateError` as the reason. */
  get signal(): AbortSignal {
    return this.#local.signal;
  }

  /** Whether the instance is registered, as far as this client knows. */
  get registered(): boolean {
    return this.#publisher.storedVersion > 0 && !this.#local.signal.aborted;
  }

  /** The state that the instance reports. `Services.drain` and `Services.maintenance` can override it. */
  get state(): InstanceState {
    return this.#local.record.state;
  }

  /** The error of the last write or re-registration, or null if it succeeded. */
  get lastError(): Error | null {
    return this.#local.lastError;
  }

  /**
   * Updates the instance. Resolves when the change is stored.
   * @throws QuorateError if the registration ends first
   */
  update(change: InstanceChange, options?: CallOptions): Promise<void> {
    options = checkOptions("registration.update", options, is.CALL);
    validChange(change, "registration.update", "change");
    // Merge before validating, so that an explicit `undefined` resets the field.
    const merged = pick({ ...this.#local.description, ...change }, DESCRIPTION);
    const description = checkOptions("registration.update", merged, DESCRIPTION);
    checkDescription(this.id, description);
    checkNewAddress(description);
    this.#publisher.validate?.(description);
    this.#local.description = description;
    return this.#publishChange(options);
  }

  /**
   * Marks the instance as draining, and resolves when that is stored. Callers see the change slightly later, so keep
   * serving requests for a grace period before exiting.
   *
   * Without `timeoutMs`, it also resolves, with a warning, 5 s after an outage has ended the instance's session. If the
   * instance registers again, it does so as draining.
   */
  async drain(reason = "", options?: CallOptions): Promise<void> {
    reason = is.remark(reason, "registration.drain", "reason");
    options = checkOptions("registration.drain", options, is.CALL);
    this.#local.mode = { state: "draining", reason };
    return await this.#publishChange(options, true);
  }

  /** Puts the instance into maintenance. Resolves like `drain`. */
  async maintenance(reason: string, options?: CallOptions): Promise<void> {
    reason = is.remark(reason, "registration.maintenance", "reason");
    options = checkOptions("registration.maintenance", options, is.CALL);
    this.#local.mode = { state: "maintenance", reason };
    return await this.#publishChange(options, true);
  }

  /** Undoes `drain` and `maintenance`, so that health checks determine the state again. */
  async resume(options?: CallOptions): Promise<void> {
    options = checkOptions("registration.resume", options, is.CALL);
    this.#local.mode = { state: "up", reason: "" };
    return await this.#publishChange(options);
  }

  /** Deregisters the instance. If this call rejects, deregistration continues in the background. */
  async release(options?: CallOptions): Promise<void> {
    options = checkOptions("registration.release", options, is.CALL);
    this.#local.finish(released(this.#local.label));
    using ctx = new OperationContext(this.#local.clock, options);
    await ctx.raceKeepingAlive(this.#publisher.stopped);
  }

  /** Calls `release` with a timeout, and does not throw if it times out. */
  async [Symbol.asyncDispose](): Promise<void> {
    try {
      await this.release({ timeoutMs: DISPOSE_TIMEOUT_MS });
    } catch (error) {
      if (!hasCode(error, "TIMEOUT")) throw error;
    }
  }

  /** @param isWithdrawal whether the change takes traffic away, as the end of the session also does */
  async #publishChange(options?: CallOptions, isWithdrawal = false): Promise<void> {
    const version = this.#local.markChanged();
    using ctx = new OperationContext(this.#local.clock, options);
    const { clock, changes, label } = this.#local;
    let registeredAt = clock.now();
    while (!(this.registered && this.#publisher.storedVersion >= version)) {
      if (this.#local.signal.aborted) throw this.#local.signal.reason;
      if (this.registered) registeredAt = clock.now();
      if (clock.now() - registeredAt >= UNREGISTERED_MS) {
        logOf(this.#local.clock).warnOnce(
          `${label} is not registered, so its change is stored only when the store is reachable again; callers that cannot reach it either keep their last list`,
          "QUORATE_NOT_REGISTERED",
        );
        if (isWithdrawal && options?.timeoutMs === undefined) return;
      }
      const check = Promise.withResolvers<void>();
      const timer = clock.after(CHECK_MS, check.resolve);
      await ctx.raceKeepingAlive(Promise.race([changes.next, check.promise])).finally(() => timer.cancel());
    }
  }
}
