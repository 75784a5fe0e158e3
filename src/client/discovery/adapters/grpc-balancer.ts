/** A grpc-js load balancer that keeps a connection to each instance, and picks among the ready ones by the call policy. */
import type { BalancerOptions } from "../../placement/balance/balancer.ts";
import type { PickResult } from "../../placement/balance/policy.ts";
import { CANCELLED, outcomeOfGrpcStatus, serviceBalancer } from "../registry/call-policy.ts";
import type { Instance } from "../registry/instance.ts";
import { observeResponse, type Subchannel } from "./grpc-response.ts";

export type StatusOr<T> =
  | { readonly ok: true; readonly value: T }
  | {
      readonly ok: false;
      readonly error: { readonly code: number; readonly details: string; readonly metadata: object };
    };

export interface Endpoint {
  readonly addresses: readonly { readonly host: string; readonly port: number }[];
  /** grpc-js passes this from the resolver to the balancer. */
  readonly instance: Instance;
}

interface PickArgs {
  readonly metadata: { get(name: string): readonly (string | Uint8Array)[] };
  /** The same object for all attempts of a call. */
  readonly extraPickInfo: object;
}

interface Picker {
  pick(args: PickArgs): { readonly subchannel?: Subchannel | null };
}

interface Helper {
  updateState(state: number, picker: Picker, error: string | null): void;
}

/** The connection to one endpoint. */
interface Leaf {
  startConnecting(): void;
  exitIdle(): void;
  destroy(): void;
  getConnectivityState(): number;
  getPicker(): Picker;
}

/** The parts of `grpc.experimental` that the balancer uses. */
interface BalancerApi {
  readonly LeafLoadBalancer: new (endpoint: Endpoint, helper: Helper, channel: object, note: string) => Leaf;
  readonly QueuePicker: new (balancer: object) => Picker;
  readonly UnavailablePicker: new (status: { readonly details: string }) => Picker;
  createChildChannelControlHelper(parent: Helper, overrides: Helper): Helper;
  registerLoadBalancerType(name: string, balancer: unknown, config: unknown): void;
}

const STATE = { idle: 0, connecting: 1, ready: 2, transientFailure: 3 } as const;
/** grpc-js does not report a call that ends between its pick and its start. Such a pick is given up after this long. */
const MAX_START_MS = 5_000;

let registrations = 0;

/** Registers a balancer with these options, and returns its name for a service config. */
export function registerBalancer(
  experimental: object,
  options: BalancerOptions & { readonly keyHeader?: string },
): string {
  if (!("LeafLoadBalancer" in experimental)) return "round_robin";
  const api = experimental as BalancerApi;
  const name = `quorate_${++registrations}`;

  class ServiceBalancer {
    readonly #helper: Helper;
    readonly #balancer = serviceBalancer(
      { policy: "roundRobin", shuffle: true, ...options },
      Math.floor(Math.random() * 2 ** 32),
    );
    /** The IDs of the instances that each call has tried. */
    readonly #tried = new WeakMap<object, Set<string>>();
    /** The picks whose call has not started, with their times, oldest first. */
    readonly #starting = new Map<PickResult<Instance>, number>();
    #leaves = new Map<string, Leaf>();
    #isUpdating = false;
    #lastError = "no instance is up";

    constructor(helper: Helper) {
      this.#helper = helper;
    }

    updateAddressList(
      endpoints: StatusOr<readonly Endpoint[]>,
      _config: unknown,
      channel: object,
      note: string,
    ): boolean {
      if (endpoints.ok) this.#connect(endpoints.value, channel, note);
      else this.#lastError = endpoints.error.details;
      this.#publish();
      return true;
    }

    exitIdle(): void {
      for (const leaf of this.#leaves.values()) if (leaf.getConnectivityState() === STATE.idle) leaf.exitIdle();
    }

    resetBackoff(): void {
      // The subchannels have the only backoff.
    }

    destroy(): void {
      for (const leaf of this.#leaves.values()) leaf.destroy();
      this.#leaves.clear();
    }

    getTypeName(): string {
      return name;
    }

    #connect(endpoints: readonly Endpoint[], channel: object, note: string): void {
      const helper = api.createChildChannelControlHelper(this.#helper, {
        updateState: (_state, _picker, error) => {
          this.#lastError = error ?? this.#lastError;
          if (!this.#isUpdating) this.#publish();
        },
      });
      this.#isUpdating = true;
      const previous = this.#leaves;
      this.#leaves = new Map();
      for (const endpoint of options.shuffle === false ? endpoints : inConnectionOrder(endpoints)) {
        const address = addressOf(endpoint.instance);
        if (this.#leaves.has(address)) continue;
        const leaf = previous.get(address) ?? new api.LeafLoadBalancer(endpoint, helper, channel, note);
        this.#leaves.set(address, leaf);
        if (!previous.delete(address)) leaf.startConnecting();
      }
      for (const leaf of previous.values()) leaf.destroy();
      this.#balancer.update(
        endpoints.map(({ instance }) => instance),
        performance.now(),
      );
      this.#isUpdating = false;
    }

    #publish(): void {
      const states = new Set([...this.#leaves.values()].map((leaf) => leaf.getConnectivityState()));
      const details = this.#lastError;
      if (states.has(STATE.ready)) this.#helper.updateState(STATE.ready, { pick: (args) => this.#pick(args) }, null);
      else if (states.has(STATE.connecting) || states.has(STATE.idle))
        this.#helper.updateState(STATE.connecting, new api.QueuePicker(this), null);
      else this.#helper.updateState(STATE.transientFailure, new api.UnavailablePicker({ details }), details);
      this.exitIdle();
    }

    #pick(args: PickArgs): object {
      const now = performance.now();
      for (const [picked, at] of this.#starting) {
        if (now - at < MAX_START_MS) break;
        this.#starting.delete(picked);
        picked.ended({ now: at, ...CANCELLED });
      }
      const tried = this.#tried.get(args.extraPickInfo) ?? new Set<string>();
      const [key] = options.keyHeader === undefined ? [] : args.metadata.get(options.keyHeader);
      const request = key === undefined ? { now } : { now, key };
      const isDown = (instance: Instance): boolean =>
        this.#leaves.get(addressOf(instance))?.getConnectivityState() !== STATE.ready;
      const picked =
        this.#balancer.pick({ ...request, isExcluded: (instance) => tried.has(instance.id) || isDown(instance) }) ??
        this.#balancer.pick({ ...request, isExcluded: isDown });
      if (picked === null) return new api.QueuePicker(this).pick(args);
      this.#tried.set(args.extraPickInfo, tried.add(picked.instance.id));
      this.#starting.set(picked, now);
      const result = this.#leaves.get(addressOf(picked.instance))?.getPicker().pick(args);
      return {
        ...result,
        subchannel: result?.subchannel && observeResponse(result.subchannel, () => picked.responded?.()),
        onCallStarted: () => this.#starting.delete(picked),
        onCallEnded: (code: number) => picked.ended({ now: performance.now(), ...outcomeOfGrpcStatus(code) }),
      };
    }
  }

  const config = { getLoadBalancerName: () => name, toJsonObject: () => ({ [name]: {} }) };
  api.registerLoadBalancerType(name, ServiceBalancer, { createFromJson: () => config });
  return name;
}

/** A new channel's first call takes the first connection that is ready, so each channel connects in a random order. */
function inConnectionOrder(endpoints: readonly Endpoint[]): Endpoint[] {
  return endpoints
    .map((endpoint) => ({ endpoint, rank: Math.random() }))
    .sort((a, b) => a.rank - b.rank)
    .map(({ endpoint }) => endpoint);
}

function addressOf({ address, port }: Instance): string {
  return `${address}:${port}`;
}
