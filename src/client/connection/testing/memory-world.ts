/**
 * Simulates several clients of one keyspace, in virtual time. Each is a separate simulated process that can be paused
 * or killed, and whose clock can run fast or slow.
 */

import { assert } from "../../../errors.ts";
import { SeededRandom } from "../../../server/consensus/random.ts";
import { ClockRate, VirtualClock } from "../../../simulator/virtual/clock.ts";
import { VirtualProcess } from "../../../simulator/virtual/process.ts";
import { streamFrom, VirtualRandom } from "../../../simulator/virtual/random.ts";
import { settle } from "../../../simulator/virtual/testing/settle.ts";
import { Timeline } from "../../../simulator/virtual/timeline.ts";
import { MemoryServer } from "./memory-server.ts";
import { MemoryStore } from "./memory-store.ts";

export interface MemoryClient {
  readonly store: MemoryStore;
  /** Pauses, resumes or kills the client. */
  readonly process: VirtualProcess;
  /** Changes the speed of the client's clock, or makes it jump. */
  readonly rate: ClockRate;
}

/** A promise that a test waits for must settle within this much virtual time. */
const MAX_RUN_MS = 600_000;

export class MemoryWorld {
  readonly timeline: Timeline = new Timeline(settle);
  readonly random: SeededRandom;
  readonly server: MemoryServer;

  constructor(seed = 1) {
    this.random = new SeededRandom(seed);
    const rate = new ClockRate(this.timeline);
    this.server = new MemoryServer(new VirtualClock(this.timeline, rate, new VirtualProcess(this.timeline)));
  }

  client(): MemoryClient {
    const rate = new ClockRate(this.timeline);
    const process = new VirtualProcess(this.timeline);
    const clock = new VirtualClock(this.timeline, rate, process);
    const random = new VirtualRandom(streamFrom(this.random));
    return { store: new MemoryStore(this.server, { clock, random }), process, rate };
  }

  /** Advances virtual time by `ms`. */
  async advance(ms: number): Promise<void> {
    await this.timeline.run(ms);
  }

  /** Advances virtual time until `promise` settles, and returns its result. */
  async runUntil<T>(promise: Promise<T>): Promise<T> {
    let settled = false;
    const onSettled = (): void => {
      settled = true;
    };
    promise.then(onSettled, onSettled);
    const ended = await this.timeline.run(MAX_RUN_MS, () => settled);
    assert(ended, `the promise did not settle within ${MAX_RUN_MS} ms of virtual time`);
    return promise;
  }
}
