import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { nodeClock } from "../../../shared/node/clock.ts";
import { hasCode } from "../../context/operation-context.ts";
import { permissionDenied } from "../../drivers/errors.ts";
import { Lease } from "../../drivers/lease.ts";
import type { ConsulApi } from "./api.ts";
import { MAX_LOCK_DELAY_MS } from "./capabilities.ts";

export interface SessionTerms {
  readonly ttlMs: number;
  /** How long the session's keys cannot be locked if the session ends while holding them. */
  readonly lockDelayMs: number;
}

/** A Consul session that renews itself. Its keys are deleted when it ends. */
export class ConsulSession {
  readonly id: string;
  readonly lease: Lease;
  readonly #api: ConsulApi;
  readonly #renewalTimeoutMs: number;

  /** Creates a session. If the response is lost, the orphaned session holds no keys and expires. */
  static async create(
    api: ConsulApi,
    description: string,
    { ttlMs, lockDelayMs }: SessionTerms,
  ): Promise<ConsulSession> {
    const body = {
      Name: "quorate",
      TTL: `${Math.ceil(ttlMs)}ms`,
      LockDelay: `${Math.ceil(lockDelayMs)}ms`,
      Behavior: "delete",
      // Disable Consul's default node health check, which could end the session before its TTL has passed.
      Checks: [],
      NodeChecks: [],
    };
    const sentAt = nodeClock.now();
    const { value, status } = await api
      .request<{ ID: string }>("PUT", "session/create", { body })
      .catch((error: unknown) => {
        if (!hasCode(error, "PERMISSION_DENIED")) throw error;
        throw permissionDenied(
          `${description}: Consul denied creating a session: use an ACL token with "write" on session_prefix ""`,
          error,
        );
      });
    if (value === undefined) {
      throw new QuorateError(
        "MALFORMED_RESPONSE",
        GrpcStatus.internal,
        `${description}: PUT /v1/session/create returned ${status}: check that requests reach a Consul agent`,
      );
    }
    // Cap the TTL that the client assumes at the maximum lock delay. If the session is destroyed early, no lock delay
    // could keep its keys locked until a later deadline.
    return new ConsulSession(api, description, value.ID, { ttlMs: Math.min(ttlMs, MAX_LOCK_DELAY_MS), sentAt });
  }

  private constructor(api: ConsulApi, description: string, id: string, terms: { ttlMs: number; sentAt: number }) {
    this.#api = api;
    this.id = id;
    // Leaves time to try other agents before the deadline.
    this.#renewalTimeoutMs = terms.ttlMs / 5;
    this.lease = new Lease(nodeClock, description, { ...terms, renew: () => this.#renew() });
  }

  /** Returns false if the session has ended. */
  async #renew(): Promise<boolean> {
    const options = { urgent: true, background: true, timeoutMs: this.#renewalTimeoutMs };
    return (await this.#api.request("PUT", `session/renew/${this.id}`, options)).status === 200;
  }

  async destroy(): Promise<void> {
    this.lease.close();
    try {
      await this.#api.request("PUT", `session/destroy/${this.id}`);
    } catch (error) {
      // With ACLs, older servers fail to destroy a session that has already ended.
      if (await this.#renew()) throw error;
    }
  }
}
