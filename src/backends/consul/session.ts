import { hasCode, type OperationContext } from "../../client/context/operation-context.ts";
import { permissionDenied } from "../../client/drivers/errors.ts";
import { Lease } from "../../client/drivers/lease.ts";
import { invalidArgument } from "../../shared/arguments/check.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import type { ConsulApi } from "./api.ts";
import { isRemote, remoteNode } from "./datacenter.ts";
import type { SessionTerms } from "./session-terms.ts";

/** The node that each client's sessions belong to, if its datacenter is remote. */
const remoteNodes = new WeakMap<ConsulApi, string>();

/** A Consul session that renews itself. Its keys are deleted when it ends. */
export class ConsulSession {
  readonly id: string;
  /** The agent that created the session. The session ends if that agent leaves the cluster. */
  readonly agent: string;
  readonly lease: Lease;
  readonly #api: ConsulApi;
  /** The renewals without a response, oldest first. */
  readonly #renewals = new Set<AbortController>();

  /** Creates a session. If the response is lost, the orphaned session holds no keys and expires. */
  static async create(api: ConsulApi, terms: SessionTerms): Promise<ConsulSession> {
    const { agent } = api;
    try {
      return await ConsulSession.#createOn(api, terms, api.sessionNode ?? remoteNodes.get(api));
    } catch (error) {
      if (!(error as Error).message.includes("Missing node registration")) throw error;
      if (api.sessionNode !== undefined) {
        const name = JSON.stringify(api.sessionNode);
        throw invalidArgument(`sessionNode ${name} is not in Consul's catalog: add it with PUT /v1/catalog/register`);
      }
      remoteNodes.delete(api);
      if (!(await isRemote(api, agent))) throw error;
      const node = await remoteNode(api);
      remoteNodes.set(api, node);
      return await ConsulSession.#createOn(api, terms, node);
    }
  }

  static async #createOn(api: ConsulApi, terms: SessionTerms, node: string | undefined): Promise<ConsulSession> {
    const body = {
      Name: "quorate",
      Node: node,
      TTL: `${Math.ceil(terms.ttlMs)}ms`,
      LockDelay: `${Math.ceil(terms.lockDelayMs)}ms`,
      Behavior: "delete",
      // Disable Consul's default node health check, which could end the session before its TTL has passed.
      Checks: [],
      NodeChecks: [],
    };
    const sentAt = nodeClock.now();
    const { value, agent } = await api
      .request<{ ID: string }>("PUT", "session/create", { body, harmless: true })
      .catch((error: unknown) => {
        if (!hasCode(error, "PERMISSION_DENIED")) throw error;
        const remedy = 'use an ACL token with "write" on session_prefix ""';
        throw permissionDenied(`Consul denied creating a session: ${remedy}`, error);
      });
    return new ConsulSession(api, agent, value?.ID ?? "", terms, sentAt);
  }

  private constructor(api: ConsulApi, agent: string, id: string, terms: SessionTerms, sentAt: number) {
    this.#api = api;
    this.agent = agent;
    this.id = id;
    const renew = (ctx: OperationContext): Promise<boolean> => this.#renew(ctx);
    const lease = { ttlMs: terms.validMs, renewEveryMs: terms.renewEveryMs, sentAt, renew };
    this.lease = new Lease(nodeClock, "the Consul session", lease, api.progress);
  }

  /** Returns false if the session has ended. */
  async #renew(ctx: OperationContext): Promise<boolean> {
    const earlier = [...this.#renewals];
    const attempt = new AbortController();
    this.#renewals.add(attempt);
    try {
      const { status } = await this.#api.request("PUT", `session/renew/${this.id}`, {
        renewal: earlier.length > 0 ? "overdue" : "regular",
        harmless: true,
        background: true,
        timeoutMs: this.lease.ttlMs,
        signal: AbortSignal.any([ctx.signal, attempt.signal]),
      });
      // Earlier renewals can no longer extend the deadline, and their connections are probably dead.
      for (const superseded of earlier) superseded.abort();
      return status === 200;
    } finally {
      this.#renewals.delete(attempt);
    }
  }

  async destroy(): Promise<void> {
    this.lease.close();
    const options = { harmless: true, background: true };
    try {
      await this.#api.request("PUT", `session/destroy/${this.id}`, options);
    } catch (error) {
      // With ACLs, older servers fail to destroy a session that has already ended.
      if ((await this.#api.request("PUT", `session/renew/${this.id}`, options)).status === 200) throw error;
    }
  }
}
