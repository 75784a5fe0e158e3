/** Test fixture that records connection attempts and connections in order. */
import assert from "node:assert/strict";
import type { Address, Network } from "../../../environment.ts";
import { VirtualConnection } from "../../../simulator/virtual/connection.ts";
import type { Timeline } from "../../../simulator/virtual/timeline.ts";

export interface RecordedEnd {
  readonly connection: VirtualConnection;
  /** The port that was dialled. */
  readonly port: number;
  /** True for the dialling end, false for the accepting end. */
  readonly dialled: boolean;
}

export class RecordedNetwork {
  /** Both ends of every connection that was established. */
  readonly ends: RecordedEnd[] = [];
  /** The time and target port of each connection attempt. */
  readonly attempts: { readonly at: number; readonly port: number }[] = [];
  readonly #timeline: Timeline;

  constructor(timeline: Timeline) {
    this.#timeline = timeline;
  }

  /** Wraps a process's network so that its connections are recorded. */
  wrap(network: Network): Network {
    return {
      listen: async (address, accept) => {
        const listener = await network.listen(address, (connection) => {
          this.#add(connection, listener.address.port, false);
          accept(connection);
        });
        return listener;
      },
      connect: async (address: Address, timeoutMs) => {
        this.attempts.push({ at: this.#timeline.now, port: address.port });
        const connection = await network.connect(address, timeoutMs);
        this.#add(connection, address.port, true);
        return connection;
      },
    };
  }

  get connections(): VirtualConnection[] {
    return this.ends.map(({ connection }) => connection);
  }

  /** Returns the dialling ends of the open connections to `port`. */
  dialled(port: number): VirtualConnection[] {
    const ends = this.ends.filter((end) => end.dialled && end.port === port && !end.connection.closed);
    return ends.map(({ connection }) => connection);
  }

  #add(connection: unknown, port: number, dialled: boolean): void {
    assert.ok(connection instanceof VirtualConnection);
    this.ends.push({ connection, port, dialled });
  }
}
