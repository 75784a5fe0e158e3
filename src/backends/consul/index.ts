/** `quorate/consul`: locks, semaphores, elections, counters and service discovery on Consul. */
import type {
  CoordinationClient,
  CounterProvider,
  SemaphoreProvider,
  WithStatus,
} from "../../client/coordination/interfaces.ts";
import type { ServiceDiscovery } from "../../client/discovery/registry/discovery.ts";
import { createClient } from "../../client/drivers/client.ts";
import { connectWithTimeout, DEFAULT_TTL_MS } from "../../client/drivers/connect.ts";
import type { Backend } from "../../client/drivers/driver.ts";
import { ConsulApi, type ConsulConsistency } from "./api.ts";
import { consulCapabilities } from "./capabilities.ts";
import type { ClaimEnvironment } from "./claim.ts";
import { Counters } from "./counter.ts";
import { KeyWatcher } from "./key-watcher.ts";
import { electionDriver, lockDriver } from "./lock.ts";
import { ping, selectAgent } from "./probe.ts";
import { semaphoreDrivers } from "./semaphore.ts";
import { ConsulServices } from "./services/services.ts";
import { SessionPool } from "./session-pool.ts";
import { sessionTerms } from "./session-terms.ts";
import { type ConsulOptions, settingsOf, TTL } from "./settings.ts";

export type { TlsOptions } from "../../client/connection/grpc/options.ts";
export type { Instance } from "../../client/discovery/registry/instance.ts";
export type { RegisterOptions, Registration } from "../../client/discovery/registry/registration.ts";
export * from "../../client/drivers/public.ts";
export type { ConsulConsistency, ConsulOptions, ServiceDiscovery };

const SERVICES_TIMEOUT_MS = 5_000;
/** Unused sessions block no other client, so `close` does not wait long for their removal. */
const SESSION_CLOSE_MS = 1_000;

/** A client of a Consul cluster. */
export interface ConsulClient extends CoordinationClient, SemaphoreProvider, CounterProvider {
  /** Service discovery on Consul's catalog. */
  readonly services: ServiceDiscovery;
}

/**
 * Connects to one or more Consul agents of the same datacenter.
 *
 * @param url `consul://host:8500,host2:8500`, `consuls://host:8501` for TLS, or `consul://` for `CONSUL_HTTP_ADDR`
 * @throws QuorateError `INVALID_ARGUMENT`, `AUTH_FAILED`, `UNAVAILABLE`
 */
export async function connect(url: string | URL, options?: ConsulOptions): Promise<WithStatus<ConsulClient>> {
  const settings = settingsOf(url, options, process.env);
  const { sessionTtlMs, lockDelayMs } = settings.options;
  const { agents } = settings.api;
  const api = new ConsulApi(settings.api);
  try {
    await connectWithTimeout(api.progress.endpoint, settings.options, async (ctx, note) => {
      await selectAgent(api, agents, ctx, note);
      return api;
    });
  } catch (error) {
    api.close();
    throw error;
  }
  const environment: ClaimEnvironment = {
    api,
    sessions: new SessionPool(api),
    watcher: new KeyWatcher(api),
    termsOf: (ttlMs) => sessionTerms(ttlMs ?? sessionTtlMs, lockDelayMs),
  };
  // An agent handles a service's heartbeats itself, so their TTL need not outlast an election.
  const ttlMs = sessionTtlMs ?? DEFAULT_TTL_MS;
  const counters = new Counters(api, ttlMs);
  const services = new ConsulServices(api, { ttlMs, timeoutMs: SERVICES_TIMEOUT_MS });
  const backend = {
    capabilities: consulCapabilities(environment.termsOf(undefined)),
    progress: api.progress,
    ping: (ctx) => ping(api, ctx),
    checkTtl: (ms) => void TTL(ms, "Consul", "ttlMs"),
    lock: (name) => lockDriver(environment, name),
    election: (name) => electionDriver(environment, name),
    semaphore: semaphoreDrivers(environment),
    counter: (name) => counters.driver(name),
    async close(ctx) {
      const sessions = Promise.race([environment.sessions.close(), api.pause(SESSION_CLOSE_MS, { background: true })]);
      // Anything that cannot be removed in time expires with its TTL.
      await ctx.race(Promise.allSettled([sessions, counters.close(), services.close()])).catch(() => undefined);
      api.close();
    },
  } satisfies Backend;
  return Object.assign(createClient(backend, settings.options.logger), { services });
}
