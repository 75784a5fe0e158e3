/**
 * Wraps the transport of a member whose data directory does not contain the membership: it was added but stopped before
 * it received its first entry, or it lost its log.
 *
 * The wrapper polls the other members for the member list, without a time limit, and connects to the members on that
 * list. Once the applied log contains this member, only the replica's peers are used.
 */
import type { Clock, Logger, MemberId, Scheduled } from "../../environment.ts";
import type { FrameKind, LinkStatus, Peer, Transport, TransportIdentity } from "../peers/transport.ts";
import { peerAddress } from "../replica/peers.ts";
import type { ClusterDescription } from "./bootstrap.ts";

export interface JoinTransportOptions {
  readonly transport: Transport;
  readonly identity: TransportIdentity;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly queryPeers: () => Promise<readonly ClusterDescription[]>;
  /** Returns true if this member is in the applied membership. */
  readonly isInMembership: () => boolean;
}

const POLL_INTERVAL_MS = 1_000;

export class JoinTransport implements Transport {
  readonly #options: JoinTransportOptions;
  readonly #transport: Transport;
  /** The peers that the replica has set. */
  #replicaPeers: readonly Peer[] = [];
  /** The peers learned from another member's cluster description. */
  #discoveredPeers: readonly Peer[] = [];
  #pollTimer: Scheduled | null = null;
  #stopped = false;
  #hasLoggedWaiting = false;

  constructor(options: JoinTransportOptions) {
    this.#options = options;
    this.#transport = options.transport;
  }

  start(): void {
    void this.#poll();
  }

  stop(): void {
    this.#stopped = true;
    this.#pollTimer?.cancel();
  }

  setPeers(peers: readonly Peer[]): void {
    this.#replicaPeers = peers;
    this.#updatePeers();
  }

  send(to: MemberId, group: number, kind: FrameKind, pieces: readonly Uint8Array[], bulk: boolean): boolean {
    return this.#transport.send(to, group, kind, pieces, bulk);
  }

  flush(): void {
    this.#transport.flush();
  }

  link(peer: MemberId): LinkStatus | null {
    return this.#transport.link(peer);
  }

  close(): Promise<void> {
    this.stop();
    return this.#transport.close();
  }

  async #poll(): Promise<void> {
    const { clock, logger, queryPeers, isInMembership } = this.#options;
    if (!isInMembership()) {
      try {
        this.#handleDescriptions(await queryPeers());
      } catch (error) {
        logger.warn({ error: String(error) }, `cannot fetch the member list: ${String(error)}`);
      }
    }
    if (this.#stopped) return;
    if (isInMembership()) {
      // The replica has the membership from its log, so the discovered peers are not needed.
      this.#discoveredPeers = [];
      this.#updatePeers();
      return;
    }
    this.#pollTimer = clock.after(POLL_INTERVAL_MS, () => void this.#poll());
  }

  #handleDescriptions(descriptions: readonly ClusterDescription[]): void {
    const { identity, logger } = this.#options;
    const description = descriptions.find(({ clusterId }) => clusterId === identity.clusterId);
    if (description !== undefined) {
      this.#discoveredPeers = description.members
        .filter(({ id }) => id !== identity.memberId)
        .map(({ id, peerUrls }) => ({ id, addresses: peerUrls.map(peerAddress) }));
      if (!this.#stopped) this.#updatePeers();
    } else if (!this.#hasLoggedWaiting) {
      this.#hasLoggedWaiting = true;
      logger.info({}, "this member is not in the local log yet: waiting for a member of --initial-cluster to respond");
    }
  }

  #updatePeers(): void {
    const peers = new Map([...this.#discoveredPeers, ...this.#replicaPeers].map((peer) => [peer.id, peer]));
    this.#transport.setPeers([...peers.values()]);
  }
}
