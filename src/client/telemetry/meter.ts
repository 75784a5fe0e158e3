/** Sends metrics to the application's OpenTelemetry provider, and to `quorate/monitoring` if that is in use. */
import type { Meter, MeterProvider } from "@opentelemetry/api";
import type { Destination } from "./attributes.ts";
import { addLostSessions, readCounters, readEntities } from "./counters.ts";
import { type Attributes, OBSERVED, type Sample, type Timing } from "./instruments.ts";
import { readPartitionLoads, readPartitions, rememberPartitionsName } from "./partition-metrics.ts";
import { type Client, type Countable, readDepths, rememberQueue } from "./queue-depth.ts";
import { guarded, registry, SCOPE } from "./registry.ts";
import { readSchedules } from "./schedule-metrics.ts";

/** Returns the function that adds a duration in seconds to one series. */
export type TimingSink = (timing: Timing, attributes: Attributes) => (seconds: number) => void;

interface Connection {
  readonly clients: Set<Client>;
  readonly sink: TimingSink;
}

const connections = new WeakMap<MeterProvider, Connection>();
let monitorSink: TimingSink | undefined;

export function setMonitorSink(sink: TimingSink): void {
  monitorSink = sink;
}

/** `quorate/monitoring` sets `record` if it is asked for the durations of steps. */
export const stepDurations: { record?: (type: string, step: string, ms: number) => void } = {};

/** Returns the same object for as long as durations go to the same place, or undefined if they go nowhere. */
export function timingTarget(): object | undefined {
  return registry().metrics ?? monitorSink;
}

/** One series of a histogram. Keep it on a hot path, because it resolves its attributes only once. */
export class TimingSeries {
  readonly #timing: Timing;
  readonly #attributes: Attributes;
  #provider: unknown;
  #monitorSink: unknown;
  #recorders: readonly (((seconds: number) => void) | undefined)[] = [];

  constructor(timing: Timing, attributes: Attributes) {
    this.#timing = timing;
    this.#attributes = attributes;
  }

  /** @param value in milliseconds, unless the histogram has a unit */
  record(value: number): void {
    const provider = registry().metrics;
    if (provider !== this.#provider || monitorSink !== this.#monitorSink) {
      this.#provider = provider;
      this.#monitorSink = monitorSink;
      const sinks = [connection()?.sink, monitorSink];
      this.#recorders = sinks.map((sink) => guarded(() => sink?.(this.#timing, this.#attributes)));
    }
    const scaled = this.#timing.unit === undefined ? value / 1_000 : value;
    // The start may come from another machine's clock, or be missing from a message that another program stored.
    for (const record of this.#recorders) record?.(scaled > 0 ? scaled : 0);
  }
}

/** Reports the length of `queue` until `client` closes. Idempotent. */
export function observeDepth(client: Client, destination: Destination, queue: Countable): void {
  rememberQueue(client, destination, queue);
  observeClient(client);
}

/** Reports the partitions of `name` until `client` closes. Idempotent. */
export function observePartitions(client: Client, name: string): void {
  rememberPartitionsName(client, name);
  observeClient(client);
}

function observeClient(client: Client): void {
  const clients = connection()?.clients;
  if (clients !== undefined && !clients.has(client)) forgetClosed(clients).add(client);
}

/** Call it with 0 when a session opens. */
export function countLostSessions(backend: string, count: number): void {
  addLostSessions(backend, count);
  connection();
}

/** Reads all gauges and counters. */
export async function collect(clients: readonly Client[], warn: (message: string) => void): Promise<Sample[]> {
  const gauges = await Promise.all([readDepths, readSchedules, readPartitions].map((read) => read(clients, warn)));
  return [...gauges.flat(), ...readPartitionLoads(clients), ...readCounters(), ...readEntities(gauges.flat())];
}

function forgetClosed(clients: Set<Client>): Set<Client> {
  for (const client of clients) {
    if ("state" in client ? client.state.is === "closed" : client.isClosing) clients.delete(client);
  }
  return clients;
}

/** Creates the instruments of the registered provider on first use. */
function connection(): Connection | undefined {
  const provider = registry().metrics;
  if (provider === undefined) return undefined;
  if (!connections.has(provider)) guarded(() => connections.set(provider, connect(provider.getMeter(SCOPE))));
  return connections.get(provider);
}

function connect(meter: Meter): Connection {
  const clients = new Set<Client>();
  const observables = new Map(
    Object.entries(OBSERVED).map(([name, { type, ...options }]) => [
      name,
      type === "gauge" ? meter.createObservableGauge(name, options) : meter.createObservableCounter(name, options),
    ]),
  );
  meter.addBatchObservableCallback(
    async (result) => {
      const samples = await collect([...forgetClosed(clients)], (text) => registry().diag?.warn(`quorate: ${text}`));
      for (const [name, attributes, value] of samples) {
        const observable = observables.get(name);
        if (observable !== undefined) result.observe(observable, value, attributes);
      }
    },
    [...observables.values()],
  );
  const histograms = new Map<string, ReturnType<Meter["createHistogram"]>>();
  const sink: TimingSink = ({ name, description, buckets, unit = "s" }, attributes) => {
    const histogram =
      histograms.get(name) ??
      meter.createHistogram(name, { description, unit, advice: { explicitBucketBoundaries: [...buckets] } });
    histograms.set(name, histogram);
    return (seconds) => guarded(() => histogram.record(seconds, attributes));
  };
  return { clients, sink };
}
