/** Test fixture: several transports on one simulated network. */
import assert from "node:assert/strict";
import type { Environment, Scheduled } from "../../../environment.ts";
import { ClockRate, VirtualClock } from "../../../simulator/virtual/clock.ts";
import { VirtualNetwork } from "../../../simulator/virtual/network.ts";
import { VirtualProcess } from "../../../simulator/virtual/process.ts";
import { settle } from "../../../simulator/virtual/testing/settle.ts";
import { Timeline } from "../../../simulator/virtual/timeline.ts";
import { SeededRandom } from "../../consensus/random.ts";
import { FrameKind } from "../transport.ts";
import { hostOf, peer, startMember, type TestMember, type TestMemberOptions, text } from "./member.ts";
import { RecordedNetwork } from "./recorded-network.ts";

/** One-way network delay. Establishing a connection takes twice as long. */
const DELAY_MS = 0.5;
/** Number of simulated hosts. A port belongs to the host numbered `port % 100`. */
const HOSTS = 100;

/** The clock and network of one simulated process. */
export type TestEnvironment = Pick<Environment, "clock" | "network">;

export class World {
  readonly timeline: Timeline = new Timeline(settle);
  /** The simulated network, used to inject faults. */
  readonly faults: VirtualNetwork;
  readonly members: TestMember[] = [];
  /** The recorded connection attempts and connections. */
  readonly network: RecordedNetwork = new RecordedNetwork(this.timeline);
  /** Number of timers that have neither fired nor been cancelled. */
  pendingTimers = 0;

  constructor(seed = 1) {
    this.faults = new VirtualNetwork({
      timeline: this.timeline,
      random: new SeededRandom(seed),
      minDelayMs: DELAY_MS,
      maxDelayMs: DELAY_MS,
    });
    // Mark every host as up, so that a closed port refuses connections instead of timing out.
    for (let port = 0; port < HOSTS; port++) this.faults.host(hostOf(port)).up = true;
  }

  /** Creates a process on the host that the port belongs to, and returns its environment. */
  environmentAt(port: number): TestEnvironment {
    const process = new VirtualProcess(this.timeline);
    const network = this.network.wrap(this.faults.attach(hostOf(port), process));
    const clock = new VirtualClock(this.timeline, new ClockRate(this.timeline), process);
    return {
      network,
      clock: {
        now: () => clock.now(),
        wallClock: () => clock.wallClock(),
        soon: (run) => clock.soon(run),
        afterEvent: (run) => clock.afterEvent(run),
        after: (delayMs, run) => this.#scheduleCounted(clock, delayMs, run),
      },
    };
  }

  async start(options: TestMemberOptions): Promise<TestMember> {
    const member = await startMember((port) => this.environmentAt(port), options);
    this.members.push(member);
    return member;
  }

  /** Advances simulated time. */
  async advance(ms: number): Promise<void> {
    await this.timeline.run(ms);
  }

  /** Blocks traffic between two members in both directions. */
  partition(one: bigint, other: bigint): void {
    this.faults.block(`m${one}`, `m${other}`);
    this.faults.block(`m${other}`, `m${one}`);
  }

  async close(): Promise<void> {
    for (const member of this.members) await member.transport.close();
    // Let in-flight data arrive. No timer may remain after that.
    await this.advance(60_000);
    assert.equal(this.pendingTimers, 0, "a closed transport leaves no timer");
  }

  #scheduleCounted(clock: VirtualClock, delayMs: number, run: () => void): Scheduled {
    this.pendingTimers++;
    let isPending = true;
    const markDone = (): void => {
      if (isPending) this.pendingTimers--;
      isPending = false;
    };
    const timer = clock.after(delayMs, () => {
      markDone();
      run();
    });
    return {
      cancel: () => {
        markDone();
        timer.cancel();
      },
    };
  }
}

export function createWorld(seed = 1): World {
  return new World(seed);
}

/** Starts two members that list each other, and waits until both links are up. */
export async function startPair(
  limits: TestMemberOptions["limits"] = {},
  seed = 1,
): Promise<World & { a: TestMember; b: TestMember }> {
  const w = createWorld(seed);
  const a = await w.start({ id: 1n, limits });
  const b = await w.start({ id: 2n, limits });
  a.transport.setPeers([peer(1n), peer(2n)]);
  b.transport.setPeers([peer(1n), peer(2n)]);
  await w.advance(50);
  assert.deepEqual(a.events, ["up 2"]);
  assert.deepEqual(b.events, ["up 1"]);
  return Object.assign(w, { a, b });
}

export function send(from: TestMember, to: bigint, value: string, bulk = false): boolean {
  return from.transport.send(to, 1, bulk ? FrameKind.snapshotChunk : FrameKind.engine, text(value), bulk);
}

export function texts(member: TestMember): string[] {
  return member.frames.map((frame) => frame.text);
}
