/** A test fixture with one or more simulated machines, their network and the timeline that drives them. */

import type { Environment, Logger } from "../../../environment.ts";
import { SeededRandom } from "../../../server/consensus/random.ts";
import { VirtualMachine } from "../machine.ts";
import { VirtualNetwork, type VirtualNetworkOptions } from "../network.ts";
import type { VirtualProcess } from "../process.ts";
import { streamFrom } from "../random.ts";
import { Timeline } from "../timeline.ts";
import { settle } from "./settle.ts";

const silentLogger: Logger = { debug() {}, info() {}, warn() {}, error() {} };

export class MachineFixture {
  readonly timeline: Timeline = new Timeline(settle);
  readonly random: SeededRandom;
  readonly network: VirtualNetwork;

  constructor(seed = 1, options: Partial<VirtualNetworkOptions> = {}) {
    this.random = new SeededRandom(seed);
    this.network = new VirtualNetwork({ ...options, timeline: this.timeline, random: streamFrom(this.random) });
  }

  machine(name: string): VirtualMachine {
    const { timeline, network } = this;
    return new VirtualMachine({ name, host: name, timeline, network, random: streamFrom(this.random) });
  }

  boot(machine: VirtualMachine): Environment & { process: VirtualProcess } {
    const { environment, process } = machine.boot(silentLogger);
    return { ...environment, process };
  }

  /** Runs the timeline until `promise` settles, and returns its result. Throws if that takes more than `withinMs`. */
  async until<T>(promise: Promise<T>, withinMs = 60_000): Promise<T> {
    let settled = false;
    const markSettled = (): void => {
      settled = true;
    };
    promise.then(markSettled, markSettled);
    if (!(await this.timeline.run(withinMs, () => settled)))
      throw new Error(`the promise did not settle within ${withinMs} ms`);
    return promise;
  }
}

export function bytes(text: string): Uint8Array {
  return new TextEncoder().encode(text);
}

export function text(content: Uint8Array): string {
  return new TextDecoder().decode(content);
}
