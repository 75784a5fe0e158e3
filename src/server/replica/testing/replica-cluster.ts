/** Test fixture for `server/replica/`: real replicas on a virtual clock, with in-memory disks and links. */

import type { Clock, Disk, Environment, Logger, MemberId, Network } from "../../../environment.ts";
import { rangeRequest } from "../../../shared/wire/range-request.ts";
import { createTestClock } from "../../../simulator/virtual/testing/test-clock.ts";
import type { Timeline } from "../../../simulator/virtual/timeline.ts";
import type { EngineOptions } from "../../consensus/engine.ts";
import { type EngineKind, engines } from "../../consensus/engines.ts";
import { type Command, encodeCommand } from "../../state-machine/command.ts";
import { type CommandResult, Keyspace } from "../../state-machine/keyspace.ts";
import { encodeMemberContext, type Member } from "../../state-machine/members.ts";
import { loadKeyspace } from "../applier.ts";
import { defaultCommitDelay } from "../commit-delay.ts";
import type { MemoryGuardOptions } from "../memory-guard.ts";
import type { SilenceOptions } from "../options.ts";
import { GroupReplica } from "../replica.ts";
import { MemoryNetwork, MemoryTransport } from "./memory-network.ts";
import { MemoryDisk, MemoryStorage } from "./memory-storage.ts";

export interface TestMember {
  readonly id: MemberId;
  readonly disk: MemoryDisk;
  storage: MemoryStorage;
  /** Null while the member is down. */
  replica: GroupReplica | null;
  failure: unknown;
  removed: boolean;
}

const silent: Logger = { debug() {}, info() {}, warn() {}, error() {} };
const unused = new Proxy({}, { get: () => () => Promise.reject(new Error("not in this test")) });

export interface TestClusterOptions {
  readonly maxStateBytes?: number;
  readonly memoryGuard?: (id: MemberId) => MemoryGuardOptions;
  /** Default: Raft. */
  readonly engine?: EngineKind;
  readonly snapshotEntries?: number;
  readonly catchUpEntries?: number;
  readonly catchUpBytes?: number;
  readonly historyBudgetBytes?: number;
  readonly maxPendingBytes?: number;
  readonly maxBacklogBytes?: number;
  readonly silence?: (id: MemberId) => SilenceOptions | null;
}

export class TestCluster {
  readonly timeline: Timeline;
  readonly clock: Clock;
  readonly network: MemoryNetwork;
  readonly members: Map<MemberId, TestMember> = new Map();
  readonly #options: TestClusterOptions;
  readonly #kind: EngineKind;
  #randomCounter = 1;

  constructor(options: TestClusterOptions = {}) {
    this.#options = options;
    this.#kind = options.engine ?? (engines.get("raft") as EngineKind);
    const { timeline, clock } = createTestClock();
    this.timeline = timeline;
    this.clock = clock;
    this.network = new MemoryNetwork(clock);
  }

  /** Bootstraps a cluster of these members and starts them. */
  static async bootstrap(ids: readonly MemberId[], options: TestClusterOptions = {}): Promise<TestCluster> {
    const cluster = new TestCluster(options);
    const members = ids.map((id): Member => cluster.#memberInfo(id));
    const genesis = cluster.#kind.genesis(
      { voters: [...ids], outgoing: [], learners: [], learnersNext: [] },
      encodeMemberContext({ op: "genesis", members }),
    );
    for (const id of ids) {
      const member = cluster.#add(id);
      member.disk.entries = [...genesis.entries];
      member.disk.state = genesis.state;
      await cluster.start(id);
    }
    return cluster;
  }

  #memberInfo(id: MemberId): Member {
    return {
      id,
      name: `m${id}`,
      peerUrls: [`http://127.0.0.1:${1000 + Number(id % 1000n)}`],
      clientUrls: [],
      isLearner: false,
    };
  }

  #add(id: MemberId): TestMember {
    const disk = new MemoryDisk();
    const storage = new MemoryStorage(disk, this.clock, () => {});
    const member = { id, disk, storage, replica: null, failure: null, removed: false };
    this.members.set(id, member);
    return member;
  }

  /** Starts a member that was added to the running cluster, with an empty disk. */
  async join(id: MemberId): Promise<void> {
    this.#add(id);
    await this.start(id);
  }

  async start(id: MemberId): Promise<void> {
    const member = this.member(id);
    const storage = new MemoryStorage(member.disk, this.clock, (write) => member.replica?.durable(write));
    member.storage = storage;
    const { recovered } = storage;
    const keyspace = recovered.snapshot === null ? new Keyspace() : await loadKeyspace(storage, recovered.snapshot);
    const engine: EngineOptions = {
      id,
      seed: this.#randomCounter++,
      electionTimeoutMs: 1000,
      heartbeatIntervalMs: 100,
      leaseReads: false,
      clockDriftMs: 100,
      diskStallMs: 2000,
      maxMessageBytes: 1 << 20,
      maxInflightMessages: 256,
      maxInflightBytes: 16 << 20,
      maxUncommittedBytes: 64 << 20,
      priority: 0,
    };
    const transport = new MemoryTransport(this.network, id);
    const environment: Environment = {
      clock: this.clock,
      random: { uint32: () => this.#randomCounter++, uint64: () => BigInt(this.#randomCounter++) + 1_000_000n },
      disk: unused as Disk,
      network: unused as Network,
      logger: silent,
    };
    const replica = new GroupReplica({
      environment,
      clusterId: 99n,
      memberId: id,
      group: 0,
      storage,
      transport,
      engine: this.#kind.create(engine, { ...recovered }, this.clock.now()),
      keyspace,
      snapshot: recovered.snapshot,
      snapshotPolicy: { entries: this.#options.snapshotEntries ?? 10_000, bytes: 64 << 20 },
      catchUpEntries: this.#options.catchUpEntries ?? 5_000,
      catchUpBytes: this.#options.catchUpBytes ?? 64 << 20,
      snapshotChunkBytes: 256 << 10,
      snapshotResendMs: 2_000,
      maxStateBytes: this.#options.maxStateBytes ?? Number.POSITIVE_INFINITY,
      memoryGuard: this.#options.memoryGuard?.(id) ?? null,
      compactor: {
        historyBudgetBytes: this.#options.historyBudgetBytes ?? 0,
        autoCompaction: { mode: "off" },
        quotaBytes: 1 << 30,
      },
      strictReconfigCheck: true,
      callTimeoutMs: 7_000,
      tickMs: 10,
      silence: this.#options.silence?.(id) ?? null,
      commitDelay: defaultCommitDelay,
      maxPendingCommands: 10_000,
      maxPendingBytes: this.#options.maxPendingBytes ?? 64 << 20,
      maxBacklogBytes: this.#options.maxBacklogBytes ?? 16 << 20,
      knownPeers: [...this.members.keys()].map((peer) => this.#memberInfo(peer)),
      diskBytes: () => 0,
      events: {
        failed: (error) => {
          member.failure = error;
        },
        removed: () => {
          member.removed = true;
        },
      },
    });
    member.replica = replica;
    this.network.attach(id, replica);
    replica.start();
  }

  /** Simulates kill -9. Writes that are not durable are lost. */
  crash(id: MemberId): void {
    const member = this.member(id);
    member.storage.crashed = true;
    member.replica?.stop().catch(() => {});
    member.replica = null;
    this.network.detach(id);
  }

  member(id: MemberId): TestMember {
    const member = this.members.get(id);
    if (member === undefined) throw new Error(`no member ${id}`);
    return member;
  }

  replica(id: MemberId): GroupReplica {
    const { replica, failure } = this.member(id);
    if (failure !== null) throw failure;
    if (replica === null) throw new Error(`member ${id} is down`);
    return replica;
  }

  get up(): TestMember[] {
    return [...this.members.values()].filter(({ replica }) => replica !== null);
  }

  /** Waits until a majority follows one leader, and returns its ID. */
  async leader(): Promise<MemberId> {
    const currentLeader = (): MemberId | null => {
      for (const { id, replica } of this.up) {
        const status = replica?.status().engine;
        if (status?.role !== "leader" || !status.settled) continue;
        const following = this.up.filter((member) => member.replica?.status().engine.leader === id).length;
        if (following > this.members.size / 2) return id;
      }
      return null;
    };
    if (!(await this.timeline.run(20_000, () => currentLeader() !== null))) throw new Error("no leader within 20 s");
    return currentLeader() ?? 0n;
  }

  /** Proposes a command and advances the clock until its result arrives. */
  async run(id: MemberId, command: Command): Promise<CommandResult> {
    const results = this.propose(id, command);
    await this.timeline.run(30_000, () => results.length > 0);
    const [result] = results;
    if (result === undefined) throw new Error(`no result for ${command.type} within 30 s`);
    return result;
  }

  propose(id: MemberId, command: Command): CommandResult[] {
    const results: CommandResult[] = [];
    this.replica(id).propose(encodeCommand(command), (result) => results.push(result));
    return results;
  }

  /** Returns the value of a key after a linearizable read through a member. */
  async read(id: MemberId, key: string): Promise<string | undefined> {
    const results: (string | null)[] = [];
    this.replica(id).linearize((error) => results.push(error === null ? null : error.message));
    await this.timeline.run(30_000, () => results.length > 0);
    if (results[0] !== null) throw new Error(results[0] ?? "the read did not complete within 30 s");
    return this.local(id, key);
  }

  /** Returns the value of a key in a member's local state, without a linearizable read. */
  local(id: MemberId, key: string): string | undefined {
    return this.replica(id).keyspace.range(rangeRequest(key)).kvs[0]?.value;
  }

  /** Advances the clock until the promise settles. */
  async settle<T>(promise: Promise<T>): Promise<T> {
    let isSettled = false;
    const onSettled = (): void => {
      isSettled = true;
    };
    promise.then(onSettled, onSettled);
    if (!(await this.timeline.run(60_000, () => isSettled))) throw new Error("not settled within 60 s");
    return await promise;
  }
}

export function put(key: string, value: string, lease = 0n): Command {
  return { type: "put", request: { key, value, lease, prevKv: false, ignoreValue: false, ignoreLease: false } };
}
