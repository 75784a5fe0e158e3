/** A transport that measures the traffic and the round-trip time to each peer. */
import type { Clock, GroupId, MemberId, Scheduled } from "../../environment.ts";
import { QuorateError } from "../../errors.ts";
import type { FrameKind, LinkStatus, Peer, Transport } from "../peers/transport.ts";
import type { ReplicaCounters } from "./counters.ts";
import { Operation, type PeerRpc } from "./peer-rpc.ts";

const PROBE_INTERVAL_MS = 2_000;
const PROBE_TIMEOUT_MS = 5_000;

export class PeerMeter implements Transport {
  readonly #transport: Transport;
  readonly #counters: ReplicaCounters;
  readonly #clock: Clock;
  readonly #connected = new Set<MemberId>();
  #nextProbe: Scheduled | null = null;

  constructor(transport: Transport, counters: ReplicaCounters, clock: Clock) {
    this.#transport = transport;
    this.#counters = counters;
    this.#clock = clock;
  }

  send(to: MemberId, group: GroupId, kind: FrameKind, pieces: readonly Uint8Array[], bulk: boolean): boolean {
    const sent = this.#transport.send(to, group, kind, pieces, bulk);
    const peer = this.#counters.peers.get(to);
    if (peer === undefined) return sent;
    if (sent) for (const piece of pieces) peer.sentBytes += piece.length;
    else peer.sendFailures++;
    return sent;
  }

  flush(): void {
    this.#transport.flush();
  }

  setPeers(peers: readonly Peer[]): void {
    const known = this.#counters.peers;
    for (const id of known.keys()) if (!peers.some((peer) => peer.id === id)) known.delete(id);
    for (const { id } of peers) {
      if (!known.has(id)) known.set(id, { sentBytes: 0, receivedBytes: 0, sendFailures: 0, disconnects: 0 });
    }
    this.#transport.setPeers(peers);
  }

  link(peer: MemberId): LinkStatus | null {
    return this.#transport.link(peer);
  }

  close(): Promise<void> {
    return this.#transport.close();
  }

  received(from: MemberId, bytes: number): void {
    const peer = this.#counters.peers.get(from);
    if (peer !== undefined) peer.receivedBytes += bytes;
  }

  linkUp(id: MemberId): void {
    this.#connected.add(id);
  }

  /**
   * Counts a disconnect if the peer was connected. It is also called for failed connection attempts, which are not
   * counted.
   */
  linkLost(id: MemberId): void {
    const peer = this.#counters.peers.get(id);
    if (this.#connected.delete(id) && peer !== undefined) peer.disconnects++;
  }

  startProbes(requests: PeerRpc): void {
    this.stopProbes();
    this.#nextProbe = this.#clock.after(PROBE_INTERVAL_MS, () => {
      this.startProbes(requests);
      for (const id of this.#counters.peers.keys()) this.#probe(id, requests);
    });
  }

  stopProbes(): void {
    this.#nextProbe?.cancel();
  }

  /**
   * Measures the round-trip time with a lease query that has no ID, which a peer rejects immediately and without
   * side effects.
   */
  #probe(id: MemberId, rpc: PeerRpc): void {
    const startedAt = this.#clock.now();
    rpc.call(id, Operation.leaseTimeToLive, null, PROBE_TIMEOUT_MS).catch((error: unknown) => {
      const peer = this.#counters.peers.get(id);
      if (peer === undefined || !(error instanceof QuorateError)) return;
      if (error.code === "TIMEOUT_CONNECTION_LOST") peer.sendFailures++;
      else if (error.code === "NOT_LEADER" || error.code === "MALFORMED_REQUEST") {
        this.#counters.onRoundTrip?.(id, this.#clock.now() - startedAt);
      }
    });
  }
}
