/** Discovers brokers, routes requests to them, and retries failed requests. */

import type { API } from "@platformatic/kafka";
import { Backoff } from "../../client/connection/backoff.ts";
import { ProgressMonitor } from "../../client/connection/progress-monitor.ts";
import type { CallOptions } from "../../client/connection/store.ts";
import { messageOf } from "../../client/context/error-message.ts";
import { hasCode, OperationContext } from "../../client/context/operation-context.ts";
import { unavailable } from "../../client/drivers/errors.ts";
import { Activity } from "../../client/drivers/policy/failure-policy.ts";
import { SharedTable } from "../../client/session/shared-state.ts";
import type { QuorateError } from "../../errors.ts";
import { clientClock, nodeClock } from "../../shared/node/clock.ts";
import { nodeRandom } from "../../shared/node/random.ts";
import { outsideTrace } from "../../shared/tracing/context.ts";
import type { HandlerState } from "../../work/handlers/handler-state.ts";
import { addressOf, type Broker, Connections } from "./connections.ts";
import { fromProtocol } from "./errors.ts";
import type { LinkOptions } from "./link.ts";
import type { Peer } from "./peer.ts";
import type { TopicOrigin } from "./topic-spec.ts";
import type { KafkaCompression } from "./types.ts";

/** How long a broker may wait for replication. */
export const BROKER_TIMEOUT_MS = 10_000;
/** How long a request is retried. */
export const RETRY_TIMEOUT_MS = 60_000;
const NETWORK_MARGIN_MS = 5_000;
const METADATA_MAX_AGE_MS = 10_000;
/** The least time between two comparisons of the brokers' metadata. */
const COMPARE_MS = 5_000;

/** The leader of each partition; undefined during an election. */
export type Leaders = readonly (Broker | undefined)[];

export class Cluster {
  readonly peer: Peer;
  /** The compression of topics that do not set their own. */
  readonly compression: KafkaCompression;
  /** The shared connections, for requests that do not block. */
  readonly control: Connections;
  readonly producing: Connections;
  readonly progress: ProgressMonitor;
  /** The topics that this client has seen or created, by name. */
  readonly origins: Map<string, TopicOrigin> = new Map();
  readonly #closing = new AbortController();
  /** Ends when the client is closed. */
  readonly lifetimeCtx: OperationContext = new OperationContext(nodeClock, { signal: this.#closing.signal });
  readonly #options: LinkOptions;
  readonly #seeds: readonly Broker[];
  readonly #leaders = new Map<string, { readonly at: number; readonly leaders: Promise<Leaders> }>();
  readonly #random = nodeRandom();
  #brokers: readonly Broker[] = [];
  #responsive: Broker | null = null;
  #comparedAt = -Infinity;
  #comparisons = 0;
  /** By the description of a consumer group. */
  readonly handlers: SharedTable<HandlerState> = new SharedTable();

  constructor(peer: Peer, seeds: readonly Broker[], options: LinkOptions, compression: KafkaCompression = "none") {
    this.compression = compression;
    this.peer = peer;
    this.#seeds = seeds;
    this.#options = options;
    this.control = this.connections();
    this.producing = this.connections();
    this.progress = new ProgressMonitor(clientClock(), `Kafka at ${seeds.map(addressOf).join()}`);
    this.progress.pingWith(() => this.any(peer.metadataV10.api, [], false));
  }

  /** Creates connections for requests that block for up to `blockMs`. The caller must close them. */
  connections(blockMs: number = BROKER_TIMEOUT_MS): Connections {
    return new Connections(this.peer, { ...this.#options, requestTimeout: blockMs + NETWORK_MARGIN_MS });
  }

  backoff(): Backoff {
    return new Backoff(this.#random, 25);
  }

  context(description: string, options?: CallOptions): OperationContext {
    return new OperationContext(nodeClock, { ...options, label: description }, this.lifetimeCtx);
  }

  errorOf(code: number, action: string, detail?: string | null): QuorateError {
    const known = this.peer.protocolErrors[this.peer.protocolErrorsCodesById[code] ?? ""];
    return fromProtocol(known ?? { id: `error ${code}`, message: "unknown code", canRetry: false }, action, detail);
  }

  check(code: number, action: string, detail?: string | null): void {
    if (code !== 0) throw this.errorOf(code, action, detail);
  }

  /**
   * Repeats an idempotent operation, with fresh metadata, while the failure policy allows. Gives up after
   * `RETRY_TIMEOUT_MS`, or when `ctx` ends.
   */
  async retry<T>(ctx: OperationContext, attempt: () => Promise<T>): Promise<T> {
    const backoff = this.backoff();
    const deadline = nodeClock.now() + RETRY_TIMEOUT_MS;
    using activity = new Activity(this.progress, ctx.what, "call");
    for (;;) {
      ctx.throwIfDone();
      const startedAt = nodeClock.now();
      try {
        const result = await ctx.race(attempt());
        activity.progressed();
        return result;
      } catch (error) {
        if (ctx.isDone || !activity.shouldRetry(error) || nodeClock.now() > deadline) throw error;
        activity.failed(error, startedAt);
        await ctx.sleep(backoff.next());
        this.#leaders.clear();
      }
    }
  }

  /** Sends an idempotent request to any available broker. */
  async any<Args extends unknown[], Response>(api: API<Args, Response>, ...args: NoInfer<Args>): Promise<Response> {
    this.#responsive ??= await this.#firstToRespond();
    // A comparison that fails is repeated with a later request.
    outsideTrace(this.#leaveIfOutdated.bind(this, this.#responsive)).catch(() => undefined);
    try {
      return await this.control.overlap(this.#responsive, (versions) => versions.choose(api), args);
    } catch (error) {
      this.#responsive = null;
      this.#comparedAt = -Infinity;
      throw error;
    }
  }

  /** Returns the live brokers, and the one that accepts administrative requests. */
  async describe(): Promise<{ readonly brokers: readonly Broker[]; readonly controller: Broker }> {
    const { brokers, controllerId } = await this.any(this.peer.metadataV10.api, [], false);
    const controller = brokers.find(({ nodeId }) => nodeId === controllerId) ?? brokers[0];
    if (controller === undefined) throw unavailable("no broker is ready");
    this.#brokers = brokers;
    return { brokers, controller };
  }

  /**
   * Checks that at least one broker is reachable at its advertised address, which may differ from the bootstrap
   * address.
   */
  async probe(): Promise<void> {
    const { brokers } = await this.describe();
    await Promise.any(brokers.map((broker) => this.control.connect(broker))).catch(({ errors }: AggregateError) => {
      throw unavailable(`no address in the brokers' advertised.listeners is reachable (${messageOf(errors[0])})`);
    });
  }

  leaders(topic: string, maxAgeMs: number = METADATA_MAX_AGE_MS): Promise<Leaders> {
    const at = nodeClock.now();
    const cached = this.#leaders.get(topic);
    if (cached !== undefined && at - cached.at < maxAgeMs) return cached.leaders;
    const leaders = this.#readLeaders(topic);
    this.#leaders.set(topic, { at, leaders });
    leaders.catch(() => this.forget(topic));
    return leaders;
  }

  /** Whether the latest metadata has this broker among the live ones. */
  lists({ host, port }: Broker): boolean {
    return this.#brokers.some((broker) => broker.host === host && broker.port === port);
  }

  forget(topic: string): void {
    this.#leaders.delete(topic);
  }

  close(reason: QuorateError): void {
    this.progress.close();
    this.#closing.abort(reason);
    this.control[Symbol.dispose]();
    this.producing[Symbol.dispose]();
  }

  async #readLeaders(topic: string): Promise<Leaders> {
    const { brokers, topics } = await this.any(this.peer.metadataV10.api, [topic], false);
    if (brokers.length > 0) this.#brokers = brokers;
    const leaders: (Broker | undefined)[] = [];
    for (const { errorCode, partitions } of topics) {
      this.check(errorCode, `describe the topic ${topic}`);
      for (const { partitionIndex, leaderId } of partitions) {
        leaders[partitionIndex] = brokers.find(({ nodeId }) => nodeId === leaderId);
      }
    }
    return leaders;
  }

  /**
   * A broker that is cut off from the controllers keeps serving its last metadata, and empty fetches for the partitions
   * that it led. The others stop listing it, so the client changes to a broker that omits one of those in its list.
   */
  async #leaveIfOutdated(source: Broker): Promise<void> {
    if (this.#brokers.length < 2 || nodeClock.now() - this.#comparedAt < COMPARE_MS) return;
    this.#comparedAt = nodeClock.now();
    const listed = await this.#listedBy(source);
    if (this.#responsive === source && listed.length > 0) this.#brokers = listed;
    const start = this.#comparisons++ % listed.length;
    // Ask two, because a bootstrap address does not show which of them is the source.
    const comparisons = [...listed.slice(start), ...listed.slice(0, start)].slice(0, 2).map(async (other) => {
      const brokers = await this.#listedBy(other);
      const live = new Set(brokers.map(addressOf));
      if (this.#responsive !== source || !live.has(addressOf(other))) return;
      if (listed.every((broker) => live.has(addressOf(broker)))) return;
      this.#responsive = other;
      this.#brokers = brokers;
      this.#leaders.clear();
    });
    await Promise.all(comparisons);
  }

  async #listedBy(broker: Broker): Promise<readonly Broker[]> {
    const { api } = this.peer.metadataV10;
    return (await this.control.overlap(broker, (versions) => versions.choose(api), [[], false])).brokers;
  }

  async #firstToRespond(): Promise<Broker> {
    const known = new Map([...this.#seeds, ...this.#brokers].map((broker) => [addressOf(broker), broker]));
    const probes = [...known.values()].map(async (broker) => {
      await this.#listedBy(broker);
      return broker;
    });
    return await Promise.any(probes).catch(({ errors }: AggregateError) => {
      throw errors.find((error) => !hasCode(error, "UNAVAILABLE")) ?? errors[0];
    });
  }
}

export function noLeader(topic: string): QuorateError {
  return unavailable(`a partition of the topic ${topic} has no leader: check the brokers, then retry`);
}
