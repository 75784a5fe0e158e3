/**
 * Keeps an instance registered with a Consul agent, and moves it to the next agent if that one fails. Requests are sent
 * one at a time and never cancelled, so that the final deregistration cannot overtake a registration.
 */

import { Backoff } from "../../../client/connection/backoff.ts";
import type { CallOptions } from "../../../client/connection/store.ts";
import { OperationContext } from "../../../client/context/operation-context.ts";
import { taken } from "../../../client/discovery/registry/errors.ts";
import type { InstanceDescription } from "../../../client/discovery/registry/instance.ts";
import type { LocalInstance, Publisher } from "../../../client/discovery/registry/local-instance.ts";
import { Activity } from "../../../client/drivers/policy/failure-policy.ts";
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { nodeRandom } from "../../../shared/node/random.ts";
import { outsideTrace } from "../../../shared/tracing/context.ts";
import type { ConsulApi } from "../api.ts";
import { isRemote } from "../datacenter.ts";
import type { ApiResponse } from "../responses.ts";
import { checkIdsOf, checkLimits, definitionOf, healthPath, serviceIdOf } from "./definition.ts";
import { type CatalogService, type HealthEntry, instancesOf, ownerOf } from "./instances.ts";

const HEARTBEATS_PER_TTL = 3;

export class AgentPublisher implements Publisher {
  readonly local: LocalInstance;
  readonly serviceId: string;
  readonly owner: bigint = nodeRandom().uint64() | 1n;
  stopped: Promise<void> = Promise.resolve();
  readonly #api: ConsulApi;
  readonly #ttlMs: number;
  /** The agents that may have the instance, with the time at which it expires there. */
  readonly #expiries = new Map<string, number>();
  #lastAgent = "";
  /** An agent updates the catalog with the token of the registration, so a new token needs a new registration. */
  #tokenVersion = 0;
  #stored: { readonly agent: string; readonly version: number; readonly until: number } | null = null;

  constructor(api: ConsulApi, local: LocalInstance, ttlMs: number) {
    this.#api = api;
    this.#ttlMs = ttlMs;
    this.local = local;
    this.serviceId = serviceIdOf(local);
  }

  get storedVersion(): number {
    return this.#stored !== null && this.local.clock.now() < this.#stored.until ? this.#stored.version : 0;
  }

  validate(description: InstanceDescription): void {
    checkLimits(this.local, description);
  }

  async start(call?: CallOptions): Promise<void> {
    const { clock, changes, signal, label } = this.local;
    using ctx = new OperationContext(clock, { ...call, label });
    ctx.throwIfDone();
    this.stopped = outsideTrace(() => this.#run());
    while (this.storedVersion === 0) {
      await ctx.raceKeepingAlive(changes.next);
      signal.throwIfAborted();
    }
  }

  async #run(): Promise<void> {
    const { local } = this;
    const backoff = new Backoff(nodeRandom(), 100);
    const activity = new Activity(this.#api.progress, local.label, "longRunning");
    while (!local.signal.aborted) {
      try {
        await this.#synchronize();
        activity.progressed();
        local.lastError = null;
        backoff.reset();
        local.changes.notifyAll();
        if (this.#stored?.version === local.version) await this.#pause(this.#ttlMs / HEARTBEATS_PER_TTL);
      } catch (error) {
        this.#stored = null;
        local.lastError = error as Error;
        if (activity.shouldRetry(error)) {
          activity.failed(error);
          await this.#pause(backoff.next());
        } else local.finish(error);
      }
    }
    activity.end();
    await Promise.allSettled([...this.#expiries].map(([agent, until]) => this.#remove(agent, until)));
  }

  /** Sleeps for `ms`, or until the instance changes or ends. */
  async #pause(ms: number): Promise<void> {
    const { clock, changes, signal } = this.local;
    if (signal.aborted) return;
    const timer = clock.after(ms, () => changes.notifyAll());
    await changes.next;
    timer.cancel();
  }

  /** Writes the instance if the agent's copy is missing or outdated, and sends a heartbeat. */
  async #synchronize(): Promise<void> {
    const { local } = this;
    const { agent, value: found } = await this.#read(this.#stored?.agent);
    const isOwn = found !== undefined && ownerOf(found) === this.owner && agent === this.#lastAgent;
    if (!isOwn || this.storedVersion === 0) {
      this.#stored = null;
      await this.#assertLocal(agent);
      await this.#assertFree(agent);
      if (local.signal.aborted) return;
    }
    // Deregister the stale entry first, because overwriting it would keep its CreateIndex, which is the fencing token.
    if (!isOwn && found !== undefined) await this.#deregister(agent);
    const { version, record } = local;
    const checks = checkIdsOf(this.serviceId);
    const until = local.clock.now() + this.#ttlMs;
    this.#expiries.set(agent, until);
    this.#lastAgent = agent;
    if (this.#stored?.version !== version || this.#tokenVersion !== this.#api.tokenVersion) {
      const { tokenVersion } = this.#api;
      await this.#register(agent);
      this.#tokenVersion = tokenVersion;
      await this.#put(agent, `check/update/${checks.state}`, {
        Status: record.state === "up" ? "passing" : "critical",
      });
    }
    const { status } = await this.#put(agent, `check/update/${checks.alive}`, { Status: "passing" });
    this.#stored = status === 404 ? null : { agent, version, until };
    if (this.#stored === null) await this.#pause(this.#ttlMs / HEARTBEATS_PER_TTL);
  }

  async #assertLocal(agent: string): Promise<void> {
    if (!(await isRemote(this.#api, agent))) return;
    const remedy = `connect to an agent in ${JSON.stringify(this.#api.datacenter)}, or use a client without datacenter`;
    const message = `cannot register ${this.local.label}: an agent registers services only in its own datacenter: ${remedy}`;
    throw new QuorateError("UNIMPLEMENTED", GrpcStatus.unimplemented, message);
  }

  /**
   * Throws if another process has registered this instance ID. Consul has no conditional registration, so if two
   * processes pass this check concurrently, the later write wins.
   */
  async #assertFree(agent: string): Promise<void> {
    const { service, id, label } = this.local;
    // Without "leader", an agent with `discovery_max_stale` would read stale data.
    const options = { agent, query: { leader: "" }, background: true };
    const { value } = await this.#api.request<HealthEntry[]>("GET", healthPath(service), options);
    const other = instancesOf(service, value).find(
      (instance) =>
        (instance.id === id || (instance.lease === 0n && instance.id === this.serviceId)) &&
        instance.lease !== this.owner,
    );
    if (other !== undefined) throw taken(label, other.lease);
  }

  /** Deregisters the instance from an agent. During an outage, retries until the instance would have expired anyway. */
  #remove(agent: string, expiry: number): Promise<void> {
    const attempt = async (): Promise<void> => {
      try {
        const { value } = await this.#read(agent);
        if (value === undefined || ownerOf(value) !== this.owner) return;
        if (this.#tokenVersion !== this.#api.tokenVersion) await this.#register(agent);
        await this.#deregister(agent);
      } catch (error) {
        if (this.local.clock.now() < expiry) throw error;
      }
    };
    return this.#api.retry(new Activity(this.#api.progress, this.local.label, "call"), attempt, { background: true });
  }

  #read(agent?: string): Promise<ApiResponse<CatalogService>> {
    const pinned = agent === undefined ? {} : { agent };
    return this.#api.request("GET", `agent/service/${this.serviceId}`, { ...pinned, local: true, background: true });
  }

  #register(agent: string): Promise<unknown> {
    return this.#put(agent, "service/register", definitionOf(this.local, this.owner.toString(16), this.#ttlMs));
  }

  #deregister(agent: string): Promise<unknown> {
    return this.#put(agent, `service/deregister/${this.serviceId}`);
  }

  #put(agent: string, path: string, body?: object): Promise<ApiResponse<unknown>> {
    return this.#api.request("PUT", `agent/${path}`, { agent, body, local: true, harmless: true, background: true });
  }
}
