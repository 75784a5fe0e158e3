/**
 * A network between simulated machines. To a program it behaves like TCP, over links with configurable delay, bandwidth
 * and faults. Data on one connection always stays in order, but there is no order between connections.
 */

import type { Address, Connection, Listener, Network } from "../../environment.ts";
import { assert } from "../../errors.ts";
import { SeededRandom } from "../../server/consensus/random.ts";
import { Dial } from "./dial.ts";
import { isLoopback, VirtualHost } from "./host.ts";
import { Link, type LinkDefaults } from "./link.ts";
import type { Pipe, PipeSystem } from "./pipe.ts";
import type { VirtualProcess } from "./process.ts";
import { seedOfName } from "./random.ts";
import { Resolver } from "./resolver.ts";
import type { Timeline } from "./timeline.ts";

/** Written data is copied into slabs of this size, because a separate allocation per write costs more than the copy. */
const SLAB_BYTES = 64 * 1024;

export interface VirtualNetworkOptions {
  readonly timeline: Timeline;
  readonly random: SeededRandom;
  /** If true, data may be split into different chunks than it was written in. Default: false. */
  readonly chunking?: boolean;
  /** The default delay range of a link, in milliseconds. Defaults: 0.05 and 0.5. */
  readonly minDelayMs?: number;
  readonly maxDelayMs?: number;
}

export class VirtualNetwork implements PipeSystem {
  readonly timeline: Timeline;
  chunking: boolean;
  splitRate: number = 1 / 8;
  bufferBytes: number = 64 * 1024;
  tcpTimeoutMs = 15_000;
  retransmitMs = 400;
  /** The duration of the name lookup that precedes a connection attempt. */
  lookupMs = 0;
  readonly stalledPipes: Set<Pipe> = new Set();
  readonly #seed: number;
  readonly #defaults: LinkDefaults;
  readonly #hosts = new Map<string, VirtualHost>();
  readonly #links = new Map<string, Link>();
  #slab = new Uint8Array(SLAB_BYTES);
  #slabUsed = 0;

  constructor(options: VirtualNetworkOptions) {
    this.timeline = options.timeline;
    this.chunking = options.chunking ?? false;
    this.#seed = options.random.uint32();
    this.#defaults = { minDelayMs: options.minDelayMs ?? 0.05, maxDelayMs: options.maxDelayMs ?? 0.5 };
  }

  /** Returns the host with this name, creating it if necessary. A new host is powered off. */
  host(name: string): VirtualHost {
    let host = this.#hosts.get(name);
    if (host === undefined) {
      assert(
        name !== "" && !isLoopback(name),
        `"${name}" is not a valid host name: it must not be empty or a loopback name`,
      );
      host = new VirtualHost(name);
      this.#hosts.set(name, host);
    }
    return host;
  }

  /** Returns the one-way link between two hosts. A link from a host to itself has no delay by default. */
  link(from: string, to: string): Link {
    const name = `${from} > ${to}`;
    let link = this.#links.get(name);
    if (link === undefined) {
      // The seed is derived from the name, so a link's random stream does not depend on which links were used before.
      const random = new SeededRandom(seedOfName(this.#seed, name));
      const defaults = from === to ? { minDelayMs: 0, maxDelayMs: 0 } : this.#defaults;
      link = new Link(this.timeline, random, defaults, () => this.#retry());
      this.#links.set(name, link);
    }
    return link;
  }

  /** Blocks the link in one direction. Blocks nest: each needs an `unblock`, and one `heal` removes them all. */
  block(from: string, to: string): void {
    this.link(from, to).block();
  }

  unblock(from: string, to: string): void {
    this.link(from, to).unblock();
  }

  /** Removes all blocks from the links between two hosts and restores their default settings, in both directions. */
  heal(hostA: string, hostB: string): void {
    this.link(hostA, hostB).heal();
    this.link(hostB, hostA).heal();
  }

  /** Resets all connections between two hosts. */
  reset(hostA: string, hostB: string): void {
    const { connections } = this.host(hostA);
    for (const connection of connections) if (connection.peerHost.name === hostB) connection.reset();
  }

  /** Makes all existing connections between two hosts drop their traffic silently. New connections are unaffected. */
  blackhole(hostA: string, hostB: string): void {
    const { connections } = this.host(hostA);
    for (const connection of connections) if (connection.peerHost.name === hostB) connection.blackhole();
  }

  /**
   * Powers the host on and returns the `Network` interface for one of its processes. A host may have several processes.
   */
  attach(name: string, process: VirtualProcess): Network {
    const host = this.host(name);
    host.up = true;
    process.onDeath(() => host.abandon(process));
    this.#retry();
    const resolver = new Resolver(this.timeline, process);
    return {
      listen: async (address, accept): Promise<Listener> => host.listen(address, process, accept),
      connect: (address, timeoutMs) => {
        const dial = (): Promise<Connection> => this.#connect(host, process, address, timeoutMs);
        return this.lookupMs === 0 ? dial() : resolver.lookUp(address.host, this.lookupMs, timeoutMs).then(dial);
      },
    };
  }

  /** Simulates a power failure of a host. The peers of its connections are not notified. */
  powerOff(name: string): void {
    const host = this.host(name);
    host.powerOff();
    for (const pipe of this.stalledPipes) if (pipe.isFrom(host)) pipe.drop();
  }

  join(pieces: readonly Uint8Array[]): Uint8Array {
    let bytes = 0;
    for (const piece of pieces) bytes += piece.length;
    const whole = this.#allocate(bytes);
    let at = 0;
    for (const piece of pieces) {
      whole.set(piece, at);
      at += piece.length;
    }
    return whole;
  }

  #allocate(bytes: number): Uint8Array {
    if (bytes > SLAB_BYTES / 4) return new Uint8Array(bytes);
    if (this.#slabUsed + bytes > SLAB_BYTES) {
      this.#slab = new Uint8Array(SLAB_BYTES);
      this.#slabUsed = 0;
    }
    const start = this.#slabUsed;
    this.#slabUsed = start + bytes;
    return this.#slab.subarray(start, start + bytes);
  }

  #connect(from: VirtualHost, process: VirtualProcess, address: Address, timeoutMs: number): Promise<Connection> {
    const to = isLoopback(address.host) ? from : this.#hosts.get(address.host);
    if (to === undefined) {
      const error = new Error(`ENOTFOUND: there is no host ${address.host}`);
      return Promise.reject(Object.assign(error, { code: "ENOTFOUND" }));
    }
    const forward = this.link(from.name, to.name);
    const reverse = this.link(to.name, from.name);
    return new Dial({ system: this, from, to, forward, reverse, process, address, timeoutMs }).promise;
  }

  /** Retries the stalled pipes. Called when a link is unblocked or a host is powered on. */
  #retry(): void {
    // Iterate over a copy, because a pipe that is still stalled may be added to the set again.
    const pipes = Array.from(this.stalledPipes);
    for (const pipe of pipes) pipe.retry();
  }
}
