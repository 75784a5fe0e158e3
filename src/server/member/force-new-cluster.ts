/**
 * Makes a stopped member the only member of its cluster: for --force-new-cluster, and for a sole voter whose log may
 * have lost its end. See docs/internals/backup.md.
 */
import { randomBytes } from "node:crypto";
import type { Environment } from "../../environment.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import type { Engines } from "../consensus/engines.ts";
import { writeBootstrapId } from "../persistence/bootstrap-id-file.ts";
import { readIdentityFile } from "../persistence/identity.ts";
import type { Storage } from "../persistence/storage.ts";
import { parseEngineChoice, refuseOtherEngine } from "./choose-engine.ts";
import { setCoordinatorLogAside } from "./coordinator-log.ts";
import { GROUP, type MemberOptions } from "./member-options.ts";
import { replayLog } from "./read-data-directory.ts";
import { revisionAfterLoss } from "./safe-revision.ts";
import { raiseRevision, type Seed, seedStorage, soleMemberState } from "./seed-storage.ts";

/** @throws QuorateError DATA_CORRUPT or CONFIG, before any data is changed */
export async function forceNewCluster(
  options: MemberOptions,
  engines: Engines,
  environment: Environment,
  segmentBytes: number,
): Promise<void> {
  if ((await readIdentityFile(environment.disk, options.dataDir)) !== "missing")
    await makeSoleMember(options, engines, environment, segmentBytes);
  environment.logger.warn(
    {},
    "remove --force-new-cluster before adding members: every start with it removes all other members",
  );
}

/** Removes all other members, and raises the revision if the cluster may have had writes that this one lacks. */
export async function makeSoleMember(
  options: MemberOptions,
  engines: Engines,
  environment: Environment,
  segmentBytes: number,
): Promise<void> {
  const { disk } = environment;
  const { dataDir } = options;
  await seedStorage(environment, dataDir, { identity: null, segmentBytes }, async (storage) => {
    const seed = await plan(storage, options, engines, environment);
    // The bootstrap ID file takes precedence over the snapshot, so clear it first. The member rewrites it when it
    // starts.
    if (seed !== null) await writeBootstrapId(disk, dataDir, 0n);
    return seed;
  });
}

async function plan(
  storage: Storage,
  options: MemberOptions,
  engines: Engines,
  { clock, logger, random }: Environment,
): Promise<Seed | null> {
  const { memberId, engine } = storage.identity;
  const choice = parseEngineChoice(engines, engine);
  refuseOtherEngine(options, choice, `${options.dataDir} was created with`);
  const group = storage.group(GROUP);
  const { state, snapshot, entries } = group.recovered;
  const { doubt } = storage;
  const last = entries.at(-1) ?? snapshot ?? { index: 0, epoch: 0 };
  const isBootstrap = last.index === 0 && options.initialClusterState === "new";
  // An empty log means that the bootstrap was interrupted. The normal startup completes it.
  if (isBootstrap && doubt === null) return null;

  const { keyspace, skipped } = await replayLog(clock, group, group.recovered);
  const { members } = keyspace;
  const self = members.get(memberId);
  if (!isBootstrap && self === null && !members.wasRemoved(memberId)) {
    const message = `--force-new-cluster: the member in ${options.dataDir} has not received the cluster's data yet; use another member, or restore a snapshot`;
    throw new QuorateError("CONFIG", GrpcStatus.invalidArgument, message);
  }
  const others = members
    .list()
    .map(({ id }) => id)
    .filter((id) => id !== memberId);
  const savedEpoch = state === null ? 0 : (choice.kind.inspector.state(state)?.epoch ?? 0);
  // Nothing needs to change if this is already the only member and no entries were skipped. The exception is a saved
  // epoch below the log's, which means that an earlier attempt crashed after it wrote its snapshot.
  if (others.length === 0 && skipped === 0 && savedEpoch >= last.epoch && doubt === null) return null;

  const from = keyspace.revision;
  const removesVoters = members.list().some(({ id, isLearner }) => id !== memberId && !isLearner);
  // The removed voters may have committed transactions that this member does not know of.
  if (removesVoters && setCoordinatorLogAside(keyspace))
    logger.warn(
      {},
      "distributed transactions without a decision here stay in doubt: resolve them with quorate txn list",
    );
  if (removesVoters || skipped > 0 || doubt !== null)
    raiseRevision(keyspace, revisionAfterLoss(keyspace.revision, clock.wallClock()));
  if (doubt !== null) {
    logger.error(
      { directory: options.dataDir },
      `in ${options.dataDir}, ${doubt}. Raising the revision from ${from} to ${keyspace.revision}, so that no fencing token repeats. ` +
        `Check the disk, and repeat or restore any writes after revision ${from}`,
    );
  }
  if (skipped > 0) logger.warn({ skipped }, "--force-new-cluster discards the entries after a gap in the log");
  if (options.forceNewCluster === true || others.length > 0)
    logger.warn(
      { removed: others.map((id) => id.toString(16)).join(), lastWrite: from, revision: keyspace.revision },
      "forcing a new cluster with this member only",
    );
  const { name, advertiseClientUrls: clientUrls, initialAdvertisePeerUrls } = options;
  const peerUrls = self?.peerUrls ?? initialAdvertisePeerUrls;
  return {
    engine: choice.kind,
    keyspace,
    secret: randomBytes(32).toString("base64url"),
    position: { index: last.index + 1, epoch: Math.max(savedEpoch, last.epoch, snapshot?.epoch ?? 0) + 1 },
    state: soleMemberState(members, { id: memberId, name, clientUrls, peerUrls, isLearner: false }, random),
  };
}
