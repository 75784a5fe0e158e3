/** Reports queue lengths in the gauge `quorate.queue.depth`. Queues are counted only when the SDK collects metrics. */
import type { MeterProvider, ObservableResult } from "@opentelemetry/api";
import type { CallOptions, Store } from "../connection/store.ts";
import { type Destination, destinationAttributes } from "./attributes.ts";
import { guarded, registry, SCOPE } from "./registry.ts";

/** The client that a queue is accessed through: a store or a broker connection. */
type Client = Store | { readonly isClosing: boolean };

interface Countable {
  /** Returns message counts by state. */
  length(options: CallOptions): Promise<object>;
}

interface Observed {
  readonly destination: Destination;
  /** One handle per client, so that the series continues when one of the clients closes. */
  readonly handles: Map<Client, Countable>;
}

const MAX_QUEUES = 100;
/** Limits the time to read a queue's length, so that an outage does not delay the application's other metrics. */
const TIMEOUT_MS = 5_000;

const gauges = new WeakMap<MeterProvider, DepthGauge>();

/**
 * Reports the length of `queue` until `client` closes, for at most `MAX_QUEUES` queues. Idempotent. Does nothing if no
 * meter provider is registered.
 */
export function observeDepth(client: Client, destination: Destination, queue: Countable): void {
  const provider = registry().metrics;
  if (provider === undefined) return;
  guarded(() => {
    const gauge = gauges.get(provider) ?? new DepthGauge(provider);
    gauges.set(provider, gauge);
    gauge.add(client, destination, queue);
  });
}

class DepthGauge {
  readonly #queues = new Map<string, Observed>();
  readonly #clients = new WeakSet<Client>();
  #hasWarned = false;

  constructor(provider: MeterProvider) {
    provider
      .getMeter(SCOPE)
      .createObservableGauge("quorate.queue.depth", { description: "Messages or tasks, by state", unit: "{message}" })
      .addCallback(async (result) => {
        this.#forgetClosed();
        await Promise.all([...this.#queues.values()].map((queue) => report(queue, result)));
      });
  }

  add(client: Client, destination: Destination, queue: Countable): void {
    if (!this.#clients.has(client)) this.#forgetClosed();
    this.#clients.add(client);
    const key = `${destination.system} ${destination.kind} ${destination.name}`;
    const observed = this.#queues.get(key);
    if (observed !== undefined) observed.handles.set(client, queue);
    else if (this.#queues.size < MAX_QUEUES)
      this.#queues.set(key, { destination, handles: new Map([[client, queue]]) });
    else if (!this.#hasWarned) {
      this.#hasWarned = true;
      registry().diag?.warn(`quorate.queue.depth is limited to ${MAX_QUEUES} queues and omits ${key}; use length()`);
    }
  }

  #forgetClosed(): void {
    for (const [key, { handles }] of this.#queues) {
      for (const client of handles.keys()) {
        if ("state" in client ? client.state.is === "closed" : client.isClosing) handles.delete(client);
      }
      if (handles.size === 0) this.#queues.delete(key);
    }
  }
}

async function report({ destination, handles }: Observed, result: ObservableResult): Promise<void> {
  const [queue] = handles.values();
  try {
    const counts = await queue?.length({ timeoutMs: TIMEOUT_MS });
    for (const [state, count] of Object.entries<number>({ ...counts })) {
      result.observe(count, { ...destinationAttributes(destination), "quorate.queue.state": state });
    }
  } catch (error) {
    registry().diag?.warn(`quorate: could not read the length of ${destination.kind} ${destination.name}`, error);
  }
}
