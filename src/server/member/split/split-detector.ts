/**
 * Reports members of another cluster at this cluster's addresses, as after a restore that reached only some members.
 * It queries them only after a refused handshake or when the flags contradict the data, so a healthy cluster pays nothing.
 */
import type { Environment } from "../../../environment.ts";
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import type { Replica } from "../../replica/interface.ts";
import { type ClusterDescription, memberAt } from "../bootstrap.ts";
import type { MemberOptions } from "../member-options.ts";
import { type PeerResponse, queryPeers } from "../query-peers.ts";
import { linearize } from "../service-context.ts";
import { diagnose, fewerMembers } from "./diagnosis.ts";
import { originOf } from "./origin.ts";

const QUERY_INTERVAL_MS = 3_000;
const REPEAT_MS = 60_000;

export interface SplitDetectorOptions {
  readonly environment: Environment;
  readonly member: MemberOptions;
  readonly describe: () => ClusterDescription;
  readonly failed: (error: Error) => void;
}

export class SplitDetector {
  readonly #options: SplitDetectorOptions;
  /** The last report about each URL. */
  readonly #reported = new Map<string, { readonly clusterId: bigint; readonly at: number }>();
  /** Null before `start` and after `stop`. */
  #replica: Replica | null = null;
  #nextQueryAt = 0;

  constructor(options: SplitDetectorOptions) {
    this.#options = options;
  }

  start(replica: Replica): void {
    this.#replica = replica;
    const { environment, member, describe } = this.#options;
    const own = describe();
    const configured = member.initialCluster.length;
    if (own.members.length >= configured || !own.members.some(({ id }) => id === replica.memberId)) return;
    // A member of a larger cluster that has run may only have missed an addition.
    const isNew = own.members.every(({ name }) => name === "") && originOf(own) === "restored";
    if (own.members.length > 1 && !isNew) return;
    // After a removal, the flag is merely out of date.
    if (own.removed.length === 0)
      environment.logger.error({ directory: member.dataDir }, fewerMembers(own, configured, member.dataDir));
    this.check();
  }

  stop(): void {
    this.#replica = null;
  }

  /** Compares this member with the others, unless it has just done so. */
  check(): void {
    const { clock, logger } = this.#options.environment;
    if (this.#replica === null || clock.now() < this.#nextQueryAt) return;
    this.#nextQueryAt = clock.now() + QUERY_INTERVAL_MS;
    this.#compare(this.#replica).catch((error: unknown) =>
      logger.debug({}, `cannot compare this member with the others: ${String(error)}`),
    );
  }

  async #compare(replica: Replica): Promise<void> {
    const { environment, member, describe } = this.#options;
    const others = describe().members.filter(({ id }) => id !== replica.memberId);
    const peerUrls = [...new Set([...member.initialCluster, ...others].flatMap((other) => other.peerUrls))];
    const peers = await queryPeers({ ...member, initialCluster: [{ name: "", peerUrls }] }, environment);
    if (this.#replica === null) return;
    const own = describe();
    // A member that is still joining has nothing to compare.
    if (own.members.length === 0) return;
    for (const peer of peers) this.#report(own, peer);
    const restored = peers.find(
      (peer) =>
        peer.clusterId !== own.clusterId &&
        originOf(peer) === "restored" &&
        memberAt(peer, member.initialAdvertisePeerUrls),
    );
    if (restored !== undefined && originOf(own) === "bootstrapped") await this.#stopIfUnused(replica, restored);
  }

  #report(own: ClusterDescription, peer: PeerResponse): void {
    const { clock, logger } = this.#options.environment;
    const { url, clusterId } = peer;
    const last = this.#reported.get(url);
    if (last?.clusterId === clusterId && clock.now() < last.at + REPEAT_MS) return;
    const message = diagnose(own, peer);
    if (message === null) return;
    this.#reported.set(url, { clusterId, at: clock.now() });
    logger.error({ url }, message);
  }

  /** Empty members that started before the restored one stop too, as long as no client has stored anything in them. */
  async #stopIfUnused(replica: Replica, restored: PeerResponse): Promise<void> {
    const isUnused = (): boolean => replica.keyspace.revision <= 1 && !replica.keyspace.auth.isEnabled;
    if (!isUnused()) return;
    // The local state may lag behind a cluster that has data.
    await linearize(replica);
    if (!isUnused() || this.#replica === null) return;
    const { describe, failed } = this.#options;
    const message = `refusing to serve an empty cluster, because ${diagnose(describe(), restored)}`;
    failed(new QuorateError("CONFIG", GrpcStatus.invalidArgument, message));
  }
}
