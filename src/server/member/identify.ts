/**
 * Finds out which member of which cluster a data directory belongs to; a new directory is founded: as an initial member
 * with the cluster's first entry on disk, or as one that was added to a running cluster, with nothing.
 */

import type { Environment } from "../../environment.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import type { Genesis } from "../consensus/engine.ts";
import type { EngineKind, Engines } from "../consensus/engines.ts";
import { readIdentityFile } from "../persistence/identity.ts";
import type { StorageIdentity } from "../persistence/storage.ts";
import { encodeMemberContext } from "../state-machine/members.ts";
import {
  DEFAULT_ENGINE,
  existingCluster,
  type InitialCluster,
  type InitialMember,
  newCluster,
  refuseIfBootstrapped,
  refuseIfOtherClusterRuns,
} from "./bootstrap.ts";
import { chooseEngine, formatEngineChoice, parseEngineChoice, refuseOtherEngine } from "./choose-engine.ts";
import { otherUrls, queryPeers } from "./query-peers.ts";

export interface IdentifyOptions {
  readonly name: string;
  readonly dataDir: string;
  readonly initialAdvertisePeerUrls: readonly string[];
  readonly initialCluster: readonly InitialMember[];
  readonly initialClusterState: "new" | "existing";
  readonly initialClusterToken: string;
  /** As in `MemberOptions`. */
  readonly engine?: string;
  readonly phase2Quorum?: number;
}

export interface Identity {
  /** Null: as the data directory says. */
  readonly storage: StorageIdentity | null;
  /** Members to link to before the log says who they are. Of a directory that was used before, the log says it. */
  readonly knownPeers: readonly { readonly id: bigint; readonly peerUrls: readonly string[] }[];
  /** What an initial member's log begins with; null for one that joins, or whose directory belongs to nobody now. */
  readonly genesis: Genesis | null;
}

/** A member that was added may be started before the others answer. */
const JOIN_ATTEMPTS = 15;
const JOIN_RETRY_MS = 1_000;

export async function identify(
  options: IdentifyOptions,
  engines: Engines,
  environment: Environment,
): Promise<Identity> {
  const stored = await readIdentityFile(environment.disk, options.dataDir);
  if (stored === "missing") {
    return options.initialClusterState === "new"
      ? await bootstrap(options, engines, environment)
      : await join(options, engines, environment);
  }
  // A damaged one has a second copy, which the storage knows to find.
  if (stored === "damaged") return { storage: null, knownPeers: [], genesis: null };
  return {
    storage: stored,
    knownPeers: [],
    genesis: genesisIfFlagsMatch(options, engines, stored),
  };
}

async function bootstrap(options: IdentifyOptions, engines: Engines, environment: Environment): Promise<Identity> {
  const choice = chooseEngine(engines, options, DEFAULT_ENGINE, options.initialCluster.length);
  const engine = formatEngineChoice(choice);
  const cluster = initialClusterOf(options, engine);
  for (const description of await queryPeers(options, environment)) {
    refuseIfBootstrapped(description, cluster, options.dataDir);
    refuseIfOtherClusterRuns(description, cluster);
  }
  const knownPeers = cluster.members.filter(({ id }) => id !== cluster.self.id);
  const storage = { clusterId: cluster.clusterId, memberId: cluster.self.id, engine };
  return { storage, knownPeers, genesis: genesisOf(choice.kind, cluster) };
}

/** The founding of a directory may have been cut short between its identity and its first entry. */
function genesisIfFlagsMatch(options: IdentifyOptions, engines: Engines, stored: StorageIdentity): Genesis | null {
  if (options.initialClusterState !== "new") return null;
  try {
    const { kind } = parseEngineChoice(engines, stored.engine);
    const cluster = initialClusterOf(options, stored.engine);
    const same = cluster.clusterId === stored.clusterId && cluster.self.id === stored.memberId;
    return same ? genesisOf(kind, cluster) : null;
  } catch {
    // Flags that no longer fit a cluster that was founded long ago do not matter.
    return null;
  }
}

function initialClusterOf(options: IdentifyOptions, engine: string): InitialCluster {
  const { name, initialCluster, initialAdvertisePeerUrls, initialClusterToken } = options;
  return newCluster(initialCluster, name, initialAdvertisePeerUrls, initialClusterToken, engine);
}

function genesisOf(engine: EngineKind, cluster: InitialCluster): Genesis {
  const voters = cluster.members.map(({ id }) => id).sort((a, b) => (a < b ? -1 : 1));
  return engine.genesis(
    { voters, outgoing: [], learners: [], learnersNext: [] },
    encodeMemberContext({ op: "genesis", members: cluster.members }),
  );
}

async function join(options: IdentifyOptions, engines: Engines, environment: Environment): Promise<Identity> {
  const { clock, logger } = environment;
  for (let attempt = 1; attempt <= JOIN_ATTEMPTS; attempt++) {
    const [description] = await queryPeers(options, environment);
    if (description !== undefined) {
      const cluster = existingCluster(description, options.name, options.initialAdvertisePeerUrls);
      const others = cluster.members.filter(({ id }) => id !== cluster.self.id);
      const { engine } = description;
      refuseOtherEngine(options, parseEngineChoice(engines, engine), "the existing cluster runs");
      const storage = { clusterId: cluster.clusterId, memberId: cluster.self.id, engine };
      return { storage, knownPeers: others, genesis: null };
    }
    if (attempt === 1) logger.info({}, "waiting for a member of --initial-cluster to respond");
    if (attempt < JOIN_ATTEMPTS) await new Promise<void>((resolve) => clock.after(JOIN_RETRY_MS, resolve));
  }
  const triedUrls = otherUrls(options).join(", ") || "none: --initial-cluster names no other member";
  throw new QuorateError(
    "CLUSTER_UNREACHABLE",
    GrpcStatus.unavailable,
    `no member of the existing cluster responded (tried ${triedUrls}); check --initial-cluster and that the members are running`,
  );
}
