import type { Environment, GroupId, Logger } from "../../../environment.ts";
import { ClockRate, VirtualClock } from "../../../simulator/virtual/clock.ts";
import { VirtualDisk } from "../../../simulator/virtual/disk.ts";
import { VirtualProcess } from "../../../simulator/virtual/process.ts";
import { streamFrom, VirtualRandom } from "../../../simulator/virtual/random.ts";
import { settle } from "../../../simulator/virtual/testing/settle.ts";
import { Timeline } from "../../../simulator/virtual/timeline.ts";
import type { Entry, SnapshotMeta, Write } from "../../consensus/engine.ts";
import { SeededRandom } from "../../consensus/random.ts";
import { openStorage } from "../open-storage.ts";
import { defaultReusePolicy } from "../recycled-segments.ts";
import type { GroupStorage, Storage, StorageIdentity } from "../storage.ts";

const silentLogger: Logger = { debug() {}, info() {}, warn() {}, error() {} };

export const testIdentity: StorageIdentity = { clusterId: 0xc1n, memberId: 0xa1n, engine: "raft" };

export const membership: SnapshotMeta["membership"] = {
  voters: [1n, 2n],
  outgoing: [],
  learners: [3n],
  learnersNext: [],
};

/** An open storage and the events that it has emitted. */
export interface OpenedStorage {
  readonly storage: Storage;
  /** The highest write number of each group that was reported as durable. */
  readonly durable: Map<GroupId, number>;
  readonly full: boolean[];
  readonly failures: Error[];
}

export interface OpenOptions {
  readonly segmentBytes?: number;
  readonly repairable?: boolean;
  readonly identity?: StorageIdentity | null;
}

/** Disk latency: too short to make a timer fire, but enough for operations to complete out of order. */
const LATENCY_MS = 0.001;

/**
 * A simulated machine with one data directory, `data`. Disk operations complete automatically. Otherwise time advances
 * only through `advance` and `jump`.
 */
export class Machine {
  readonly disk: VirtualDisk;
  /** The number of the disk operation at which power is lost. */
  crashAt: number = Number.POSITIVE_INFINITY;
  readonly #timeline = new Timeline(settle);
  readonly #rate = new ClockRate(this.#timeline);
  readonly #random: SeededRandom;
  /** The processes started since the last kill or crash. */
  #processes: VirtualProcess[] = [];
  /** `#running` is set while the timeline runs. `#runAgain` requests another run after it. */
  #running: Promise<unknown> | null = null;
  #runAgain = false;

  constructor(seed: number) {
    this.#random = new SeededRandom(seed);
    this.disk = new VirtualDisk(this.#timeline, streamFrom(this.#random));
    const range = [0, LATENCY_MS] as const;
    this.disk.latency = { readMs: range, writeMs: range, syncMs: range };
    this.disk.onOperation = (number) => {
      if (number === this.crashAt) this.crash();
      this.#scheduleRun();
    };
  }

  /** Starts a process on the machine and returns its environment. */
  boot(): Pick<Environment, "clock" | "disk" | "random" | "logger"> {
    const process = new VirtualProcess(this.#timeline);
    this.#processes.push(process);
    return {
      clock: new VirtualClock(this.#timeline, this.#rate, process),
      disk: this.disk.attach(process),
      random: new VirtualRandom(streamFrom(this.#random)),
      logger: silentLogger,
    };
  }

  async open(options: OpenOptions = {}): Promise<OpenedStorage> {
    const durable = new Map<GroupId, number>();
    const full: boolean[] = [];
    const failures: Error[] = [];
    const { segmentBytes = 8192 } = options;
    const storage = await openStorage(this.boot(), "data", {
      identity: options.identity === undefined ? testIdentity : options.identity,
      repairable: options.repairable ?? true,
      segmentBytes,
      segmentReuse: { ...defaultReusePolicy, batchBytes: segmentBytes / 8 },
      events: {
        durable: (group, write) => void durable.set(group, write),
        full: (isFull) => void full.push(isFull),
        failed: (error) => void failures.push(error),
      },
    });
    return { storage, durable, full, failures };
  }

  /** Like `open`, but returns null if the machine crashes before it completes. */
  openOrCrash(options: OpenOptions = {}): Promise<OpenedStorage | null> {
    return this.resultOrNull(this.open(options));
  }

  /** Simulates `kill -9`. Written data stays in the page cache, whether or not it was synced. */
  kill(): void {
    for (const process of this.#processes) process.kill();
    this.#processes = [];
  }

  /** Simulates a power failure: kills all processes, and may lose unsynced data. */
  crash(): void {
    this.kill();
    this.disk.crash();
  }

  /** Waits for all work that does not depend on a timer. */
  async settle(): Promise<void> {
    await nextIteration();
    while (this.#running !== null) {
      await this.#running;
      await nextIteration();
    }
  }

  /** Advances simulated time and runs the timers that become due. */
  async advance(ms: number): Promise<void> {
    await this.settle();
    this.#run(ms);
    await this.settle();
  }

  /** Moves the machine's clocks forward immediately, even while disk operations are in flight. */
  jump(ms: number): void {
    this.#rate.jump(ms);
    this.#scheduleRun();
  }

  /** Returns the promise's result, or null if it cannot settle without time advancing. */
  resultOrNull<T>(promise: Promise<T>): Promise<T | null> {
    return Promise.race([promise, this.settle().then(() => null)]);
  }

  contentOf(path: string): Buffer {
    return bufferOver(this.disk.contentOf(path));
  }

  /** Modifies a file directly on the storage medium. */
  alter(path: string, change: (content: Buffer) => void): void {
    this.disk.alter(path, (content) => change(bufferOver(content)));
  }

  #scheduleRun(): void {
    if (this.#running === null) this.#run(LATENCY_MS);
    else this.#runAgain = true;
  }

  #run(ms: number): void {
    this.#runAgain = false;
    this.#running = this.#timeline.run(ms).finally(() => {
      this.#running = null;
      if (this.#runAgain) this.#run(LATENCY_MS);
    });
  }
}

/** Waits for one event-loop iteration, so that pending promise callbacks run. */
function nextIteration(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

function bufferOver({ buffer, byteOffset, length }: Uint8Array): Buffer {
  return Buffer.from(buffer, byteOffset, length);
}

/** Creates a log entry with default data for tests. */
export function entry(index: number, epoch: number, data: string | Uint8Array = `entry ${index} of ${epoch}`): Entry {
  return { index, epoch, kind: 1, data: Buffer.from(data) };
}

export function writeOf(number: number, parts: Partial<Write>): Write {
  return { number, snapshot: null, truncateFrom: null, entries: [], state: null, ...parts };
}

export async function takeSnapshot(group: GroupStorage, meta: SnapshotMeta, content: Uint8Array): Promise<void> {
  const writer = await group.beginSnapshot(meta);
  await writer.write(content);
  await writer.commit();
}

export async function snapshotContent(group: GroupStorage): Promise<Buffer | null> {
  const reader = await group.openSnapshot();
  if (reader === null) return null;
  const content = Buffer.from(await reader.read(0, reader.size));
  await reader.close();
  return content;
}
