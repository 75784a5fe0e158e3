/**
 * Assembles a member from its storage, peer transport, replica and client server, and starts and stops them in the
 * right order.
 *
 * The caller supplies the environment (clock, disk and network). `member.ts` passes the real one, and the simulator
 * passes a simulated one.
 */

import type { Address, Clock, ClusterId, Environment, MemberId } from "../../environment.ts";
import { GrpcStatus, isError, QuorateError } from "../../errors.ts";
import type { EngineOptions, Genesis } from "../consensus/engine.ts";
import type { Engines } from "../consensus/engines.ts";
import type { Checksum } from "../peers/checksum.ts";
import { createTransport } from "../peers/links.ts";
import { wrongDirectory } from "../persistence/errors.ts";
import { HeldFileDisk, HeldFileError } from "../persistence/held-files.ts";
import { reportEmptyBootstrap } from "../persistence/restore-traces.ts";
import type { Storage, StorageEvents } from "../persistence/storage.ts";
import { loadKeyspace } from "../replica/applier.ts";
import { joinAdvice } from "../replica/join-advice.ts";
import type { SilenceOptions } from "../replica/options.ts";
import { peerAddress } from "../replica/peers.ts";
import { recoveredMembers } from "../replica/recovered-members.ts";
import type { GroupReplica } from "../replica/replica.ts";
import { Keyspace } from "../state-machine/keyspace.ts";
import type { ClusterDescription } from "./bootstrap.ts";
import { BootstrapId } from "./bootstrap-id.ts";
import { type EngineChoice, parseEngineChoice, refuseOtherEngine } from "./choose-engine.ts";
import { encodeDescription } from "./cluster-description.ts";
import { DirectoryMonitor } from "./disk/directory-monitor.ts";
import type { GuardedDisk } from "./disk/guarded-disk.ts";
import { GuardedReplica } from "./disk/guarded-replica.ts";
import { stallCheck } from "./disk/stall-check.ts";
import { unlessDiskStaysUnusable } from "./disk/start-deadline.ts";
import { forceNewCluster, makeSoleMember } from "./force-new-cluster.ts";
import { type Identity, identify } from "./identify.ts";
import { JoinTransport } from "./join-transport.ts";
import { GROUP, type MemberOptions } from "./member-options.ts";
import { defaultTuning, type MemberTuning } from "./member-tuning.ts";
import { DEFAULT_HISTORY_BUDGET_BYTES, DEFAULT_QUOTA_BYTES, memoryGuardOptions } from "./memory-budget.ts";
import { publish } from "./publish.ts";
import { otherUrls, queryPeers } from "./query-peers.ts";
import { reportUntilRepaired } from "./repair/repair-status.ts";
import { openRepairable, trackRepairability } from "./repair/repairability.ts";
import type { RunningServer, StartOptions } from "./server.ts";
import { checkpointLeases, shutDown, stopReplica, transferLeadershipIfLeader } from "./shutdown.ts";
import { reportRepeatedRestore } from "./split/repeated-restore.ts";
import { SplitDetector } from "./split/split-detector.ts";
import { Startup } from "./startup.ts";
import { unconfirmedLog } from "./unconfirmed-log.ts";

/** The dependencies that `assemble` needs in addition to the member's options. */
export interface MemberDependencies {
  readonly environment: Environment;
  /** The consensus engines that the member can run. */
  readonly engines: Engines;
  readonly openServer: (start: StartOptions) => Promise<RunningServer>;
  /** Computes the CRC-32 of peer frames. Default: the transport's own implementation. */
  readonly checksum?: Checksum;
  readonly tuning?: Partial<MemberTuning>;
  /** The environment's disk, if it can detect that the data directory is gone. */
  readonly guardedDisk?: GuardedDisk;
}

/** Options for stopping a member. */
export interface StopOptions {
  /** Whether a leader transfers leadership first. Set it to false when stopping the whole cluster. Default: true. */
  readonly handOver?: boolean;
}

/** A running cluster member, as returned by `startMember`. */
export interface RunningMember {
  readonly memberId: MemberId;
  readonly clusterId: ClusterId;
  readonly clientAddresses: readonly Address[];
  readonly metricsAddresses: readonly Address[];
  readonly peerAddresses: readonly Address[];
  /** @internal */
  readonly replica: GroupReplica;
  /**
   * Resolves with the cause if the member cannot continue, such as after a disk failure, an invariant violation or its
   * removal from the cluster.
   */
  readonly failed: Promise<Error>;
  /** Shuts down gracefully: transfers leadership unless `handOver` is false, drains requests and closes storage. */
  stop(options?: StopOptions): Promise<void>;
}

/**
 * The maximum difference between members' clock rates. The leader lease allows for this fraction of the election
 * timeout as clock drift.
 */
const CLOCK_DRIFT = 0.1;
/** The shortest silence after which a leader is suspected. It allows for a heartbeat that TCP has to retransmit once. */
const MIN_SILENCE_MS = 350;
const MIN_SILENT_HEARTBEATS = 3.5;
/**
 * Lower bound of the frame size limit. Frames carry snapshot chunks and batches, and a single request may fill a batch.
 */
const MIN_FRAME_LIMIT_BYTES = 16 * 1024 ** 2;
/**
 * How long a removed member keeps running, so that it can respond to the removal request and inform its peers of the
 * removal.
 */
const REMOVAL_GRACE_MS = 1_000;

/**
 * Builds and starts a member. If a step fails, closes everything that was already opened.
 * @throws QuorateError if the options are invalid, the data directory is unusable or the cluster cannot be joined
 */
export async function assemble(options: MemberOptions, dependencies: MemberDependencies): Promise<RunningMember> {
  const cleanups: (() => Promise<void>)[] = [];
  try {
    return await build(options, dependencies, cleanups);
  } catch (error) {
    for (const undo of cleanups.reverse()) await undo().catch(() => {});
    throw error instanceof HeldFileError ? wrongDirectory(error.message) : error;
  }
}

async function build(
  options: MemberOptions,
  { environment, engines, openServer, checksum, guardedDisk, tuning: overrides = {} }: MemberDependencies,
  cleanups: (() => Promise<void>)[],
): Promise<RunningMember> {
  const { clock, logger } = environment;
  const tuning = { ...defaultTuning, ...overrides };
  // For the files that are read outside the storage, which handles its own held files.
  const starting = { ...environment, disk: new HeldFileDisk(environment) };
  if (options.forceNewCluster === true) await forceNewCluster(options, engines, starting, tuning.segmentBytes);
  const identity = await identify(options, engines, starting);
  const failure = Promise.withResolvers<Error>();
  const fail = (error: unknown): void => failure.resolve(isError(error) ? error : new Error(String(error)));

  // The replica is created after its storage and transport, so their callbacks reach it through this variable.
  let replica: GroupReplica | null = null;
  let isDiskFull = false;
  const storage = await openBootstrappedStorage(starting, engines, options, identity, tuning, {
    durable: (_group, write) => replica?.durable(write),
    synced: (tookMs) => replica?.counters.onSync?.(tookMs),
    full: (isFull) => {
      if (isFull) logger.error({}, `the disk of ${options.dataDir} is full: writes are blocked until space is freed`);
      else logger.info({}, `the disk of ${options.dataDir} has room again`);
      isDiskFull = isFull;
      replica?.diskFull(isFull);
    },
    failed: fail,
  });
  cleanups.push(() => storage.close());
  const { clusterId, memberId } = storage.identity;
  const choice = parseEngineChoice(engines, storage.identity.engine);
  refuseOtherEngine(options, choice, `${options.dataDir} was created with`);
  const group = storage.group(GROUP);
  const { snapshot } = group.recovered;
  const keyspace = snapshot === null ? new Keyspace() : await loadKeyspace(group, snapshot);
  await reportRepeatedRestore(environment, storage.identity, group.recovered, keyspace.members);
  const bootstrapId = await BootstrapId.load(starting, options.dataDir, keyspace);
  await starting.disk.stop();
  cleanups.push(() => bootstrapId.stop());

  let isRemoved = false;
  /**
   * Logs this member's removal from the cluster, and resolves `failed` after `REMOVAL_GRACE_MS`. Called when the member
   * applies the removal itself or a peer reports it.
   */
  const onRemoved = (source: string): void => {
    if (isRemoved) return;
    isRemoved = true;
    const message = `member ${memberId.toString(16)} was removed from the cluster${source}`;
    logger.warn({}, `${message}: shutting down in ${REMOVAL_GRACE_MS} ms`);
    const advice = `to rejoin, run ${joinAdvice(`start it with an empty data directory instead of ${options.dataDir}`)}`;
    const error = new QuorateError("REMOVED", GrpcStatus.failedPrecondition, `${message}; ${advice}`);
    clock.after(REMOVAL_GRACE_MS, () => fail(error));
  };
  const describe = (): ClusterDescription => ({
    clusterId,
    engine: storage.identity.engine,
    members: replica?.expectedMembers() ?? [],
    removed: replica?.keyspace.members.removed() ?? [],
    responder: {
      id: memberId,
      bootstrapId: bootstrapId.value,
      appliedIndex: replica?.status().engine.applied ?? 0,
      state: { revision: (replica?.keyspace ?? keyspace).revision, peerUrls: options.initialAdvertisePeerUrls.join() },
    },
  });
  const splitDetector = new SplitDetector({ environment, member: options, describe, failed: fail });
  cleanups.push(async () => splitDetector.stop());
  const transport = await createTransport({
    environment,
    identity: storage.identity,
    bootstrapId: bootstrapId.value,
    refusesFormat1: () => (replica?.keyspace ?? keyspace).members.requiredFormat > 1,
    listenAddresses: options.listenPeerUrls.map(peerAddress),
    ...(checksum === undefined ? {} : { checksum }),
    advertisedAddresses: options.initialAdvertisePeerUrls.map(peerAddress),
    otherAddresses: otherUrls(options).map(peerAddress),
    limits: { maxFrameBytes: Math.max(MIN_FRAME_LIMIT_BYTES, 4 * (options.maxRequestBytes ?? 0)), ...tuning.links },
    receiptIntervalMs: (options.heartbeatMs ?? 100) / 2,
    describe: () => encodeDescription(describe()),
    isRemoved: (id) => replica?.keyspace.members.wasRemoved(id) ?? keyspace.members.wasRemoved(id),
    events: {
      frame: (from, _group, kind, payload) => replica?.frame(from, kind, payload),
      frameProgress: (peer, direction, incoming) => replica?.frameProgress(peer, direction, incoming),
      linkUp: (peer) => replica?.linkUp(peer),
      linkLost: (peer) => replica?.linkLost(peer),
      conflict: () => splitDetector.check(),
      removed: (by) => onRemoved(` (reported by member ${by.toString(16)})`),
    },
  });
  cleanups.push(() => transport.close());
  const knownPeers = [...identity.knownPeers, ...recoveredMembers(keyspace.members, group.recovered.entries)];
  const joinTransport = knownPeers.some(({ id }) => id === memberId)
    ? null
    : new JoinTransport({
        transport,
        identity: storage.identity,
        clock,
        logger,
        queryPeers: () => queryPeers(options, environment),
        isInMembership: () => (replica?.keyspace.members.get(memberId) ?? null) !== null,
      });
  cleanups.push(async () => joinTransport?.stop());

  const settings = engineOptions(options, choice, tuning, memberId, environment);
  const { electionTimeoutMs } = settings;
  const callTimeoutMs = tuning.callTimeoutMs + 2 * electionTimeoutMs;
  const commit = storage.commitHint?.commit ?? 0;
  const engine = choice.kind.create(settings, { ...group.recovered, commit }, clock.now());
  const quotaBytes = options.quotaBackendBytes || DEFAULT_QUOTA_BYTES;
  const running = new GuardedReplica({
    ownership: guardedDisk?.ownership ?? null,
    environment,
    clusterId,
    bootstrapId: () => bootstrapId.value,
    memberId,
    group: GROUP,
    storage: group,
    transport: joinTransport ?? transport,
    engine,
    keyspace,
    snapshot,
    snapshotPolicy: {
      entries: options.snapshotCount ?? 100_000,
      bytes: tuning.snapshotLogBytes,
      deferredBytes: tuning.deferredLogBytes,
    },
    catchUpEntries: options.snapshotCatchupEntries ?? 5_000,
    catchUpBytes: tuning.catchUpBytes,
    snapshotChunkBytes: tuning.snapshotChunkBytes,
    snapshotResendMs: tuning.snapshotResendMs,
    compactor: {
      historyBudgetBytes: options.historyBudgetBytes ?? DEFAULT_HISTORY_BUDGET_BYTES,
      autoCompaction: options.autoCompaction ?? { mode: "off" },
      quotaBytes,
      keyReserveBytes: tuning.keyReserveBytes,
    },
    strictReconfigCheck: options.strictReconfigCheck ?? true,
    maxLearners: options.maxLearners,
    callTimeoutMs,
    tickMs: tuning.tickMs,
    ticksWhileIdle: tuning.ticksWhileIdle,
    heartbeatMs: settings.heartbeatIntervalMs,
    electionTimeoutMs,
    silence: silenceOptions(options.electionMs, settings.heartbeatIntervalMs, tuning),
    commitDelay: tuning.commitDelay,
    maxPendingCommands: tuning.maxPendingCommands,
    maxPendingBytes: tuning.maxPendingBytes,
    maxBacklogBytes: tuning.maxUncommittedBytes / 8,
    maxStateBytes: tuning.maxStateBytes,
    memoryGuard: memoryGuardOptions(options, tuning),
    knownPeers,
    diskBytes: () => storage.bytes,
    events: {
      failed: fail,
      committed: (index, durableIndex) => storage.recordCommit(index, durableIndex),
      removed: () => onRemoved(""),
    },
  });
  replica = running;
  if (isDiskFull) running.diskFull(true);
  const unconfirmedState = unconfirmedLog(running, group, clock);
  cleanups.push(() => stopReplica(running, storage));
  const startup = new Startup({
    replica: running,
    storage,
    recovered: group.recovered,
    clock,
    logger,
    electionTimeoutMs,
  });
  cleanups.push(async () => startup.stop());
  const attributes = { name: options.name, clientUrls: options.advertiseClientUrls };
  bootstrapId.start({ replica: running, transport, attributes });
  trackRepairability(running, storage);
  const stopReporting = reportUntilRepaired(running, environment, options.dataDir);
  cleanups.push(async () => stopReporting());
  const diskOptions = { clock, logger, dataDir: options.dataDir };
  const monitor =
    guardedDisk && new DirectoryMonitor({ ...diskOptions, disk: guardedDisk, replica: running, failed: fail });
  cleanups.push(async () => monitor?.stop());
  const checkStall = stallCheck({
    ...diskOptions,
    limitMs: settings.diskStallMs,
    probe: () => storage.probe(),
    isStarved: () => running.starvation.isStarved,
    isLogStalled: () => running.status().engine.diskStalled,
  });
  running.start();
  joinTransport?.start();
  splitDetector.start(running);

  const server = await openServer({
    replica: running,
    environment,
    clientListenUrls: options.listenClientUrls,
    metricsListenUrls: options.listenMetricsUrls ?? [],
    options: {
      member: options,
      engine: storage.identity.engine,
      unconfirmedState,
      startup,
      callTimeoutMs,
      diskProblem: async () => monitor?.problem ?? (await checkStall()),
      quotaBytes,
      maxPendingBytes: tuning.maxPendingBytes,
      keyReserveBytes: tuning.keyReserveBytes,
      electionTimeoutMs,
      ...(options.maxRequestBytes === undefined ? {} : { maxRequestBytes: options.maxRequestBytes }),
      ...(options.maxTxnOps === undefined ? {} : { maxTxnOps: options.maxTxnOps }),
      ...(options.maxConcurrentStreams === undefined ? {} : { maxConcurrentStreams: options.maxConcurrentStreams }),
      ...(options.watchProgressIntervalMs === undefined
        ? {}
        : { watchProgressIntervalMs: options.watchProgressIntervalMs }),
    },
  });
  cleanups.push(() => server.close());
  const stopPublishing = publish(running, clock, { ...attributes, bootstrap: bootstrapId.proposal });

  const stop = async (stopOptions: StopOptions = {}): Promise<void> => {
    monitor?.stop();
    splitDetector.stop();
    startup.stop();
    stopPublishing();
    stopReporting();
    await checkpointLeases(running.leasing, clock);
    if (stopOptions.handOver ?? true) await transferLeadershipIfLeader(running, environment);
    joinTransport?.stop();
    await bootstrapId.stop();
    await shutDown({ server, replica: running, transport, storage });
  };
  return {
    memberId,
    clusterId,
    clientAddresses: server.addresses,
    metricsAddresses: server.metricsAddresses,
    peerAddresses: transport.addresses,
    replica: running,
    failed: failure.promise,
    stop,
  };
}

/**
 * Opens the data directory. If it is unused and belongs to an initial member, first writes the genesis entry, so that
 * the entry is durable before the member starts.
 */
async function openBootstrappedStorage(
  environment: Environment,
  engines: Engines,
  options: MemberOptions,
  { storage: identity, genesis }: Identity,
  { segmentBytes, segmentReuse }: MemberTuning,
  events: StorageEvents,
): Promise<Storage> {
  const { dataDir: directory, allowOtherFiles = false } = options;
  const alone = {
    isConfigured: options.initialClusterState === "new" && options.initialCluster.length === 1,
    acceptLoss: () => makeSoleMember(options, engines, environment, segmentBytes),
  };
  const settings = { identity, segmentBytes, segmentReuse, allowOtherFiles };
  const open = (listeners: StorageEvents): Promise<Storage> =>
    openRepairable(environment, directory, { ...settings, events: listeners }, alone);
  const storage = await open(events);
  const { state, snapshot, entries, untrusted } = storage.group(GROUP).recovered;
  const used = state !== null || snapshot !== null || entries.length > 0 || untrusted;
  if (used || genesis === null) return storage;
  await storage.close();
  await reportEmptyBootstrap(environment.disk, environment.logger, directory);
  await writeGenesis(genesis, open, environment.clock, directory);
  return await open(events);
}

async function writeGenesis(
  genesis: Genesis,
  open: (events: StorageEvents) => Promise<Storage>,
  clock: Clock,
  dataDir: string,
): Promise<void> {
  const written = Promise.withResolvers<void>();
  let isFull = false;
  const storage = await open({
    durable: () => written.resolve(),
    full: (isFullNow) => {
      isFull = isFullNow;
    },
    failed: written.reject,
  });
  storage.group(GROUP).write({ number: 1, snapshot: null, truncateFrom: null, ...genesis });
  try {
    await unlessDiskStaysUnusable(written.promise, { clock, dataDir, isFull: () => isFull });
  } finally {
    await storage.close();
  }
}

/** Returns null if the election timeout is explicit, because no election may then start sooner. */
function silenceOptions(
  electionMs: number | undefined,
  heartbeatMs: number,
  tuning: MemberTuning,
): SilenceOptions | null {
  if (tuning.minSilenceMs !== undefined) return { minMs: tuning.minSilenceMs, heartbeatMs };
  if (electionMs !== undefined) return null;
  return { minMs: Math.max(MIN_SILENCE_MS, MIN_SILENT_HEARTBEATS * heartbeatMs), heartbeatMs };
}

function engineOptions(
  options: MemberOptions,
  { phase2Quorum }: EngineChoice,
  tuning: MemberTuning,
  id: MemberId,
  { random }: Environment,
): EngineOptions {
  const electionTimeoutMs = options.electionMs ?? 1_000;
  return {
    id,
    seed: random.uint32(),
    electionTimeoutMs,
    heartbeatIntervalMs: options.heartbeatMs ?? 100,
    leaseReads: options.leaseReads ?? false,
    clockDriftMs: electionTimeoutMs * CLOCK_DRIFT,
    diskStallMs: 2 * electionTimeoutMs,
    maxMessageBytes: tuning.maxMessageBytes,
    maxInflightMessages: tuning.maxInflightMessages,
    maxInflightBytes: tuning.maxInflightBytes,
    maxUncommittedBytes: tuning.maxUncommittedBytes,
    priority: options.priority ?? 0,
    savesCommit: true,
    maxSendDelayMs: tuning.commitNoticeMs,
    flexibleQuorum: phase2Quorum === null ? null : { phase2: phase2Quorum },
  };
}
