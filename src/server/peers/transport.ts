/**
 * The transport between cluster members: ordered, best-effort delivery of frames. Payloads are opaque to it.
 *
 * Guarantees:
 * - The frames of one link arrive in order, at most once, complete and checksummed.
 * - Only members of the same cluster with a common protocol version exchange frames.
 * - Queues are bounded. A frame that cannot be sent is dropped and counted.
 * - A broken link is reported immediately and reconnected with backoff.
 *
 * There is a link to each peer passed to `setPeers`. There is also a dial-back link to each other member that connects
 * to us on its own initiative and advertises an address.
 */
import type { Address, ClusterId, GroupId, MemberId } from "../../environment.ts";

/** The type of a frame's payload. The numbers are part of the wire format. */
export const FrameKind = {
  /** A consensus engine's message. */
  engine: 1,
  /** A follower's batch of commands for its leader. */
  forward: 2,
  /** An RPC request to another replica, and its response (leases, member lists). */
  request: 3,
  response: 4,
  /** A chunk of a snapshot, and the acknowledgement of the chunks received. */
  snapshotChunk: 5,
  snapshotAck: 6,
} as const;
export type FrameKind = (typeof FrameKind)[keyof typeof FrameKind];

export interface Peer {
  readonly id: MemberId;
  /** The peer's addresses, which are tried round-robin. */
  readonly addresses: readonly Address[];
}

export interface TransportIdentity {
  readonly clusterId: ClusterId;
  readonly memberId: MemberId;
}

/** How much of a large incoming frame has arrived, and how long that took. */
export interface PartialFrame {
  readonly bytes: number;
  readonly elapsedMs: number;
}

export interface TransportEvents {
  frame(from: MemberId, group: GroupId, kind: FrameKind, payload: Uint8Array): void;
  /** Called repeatedly while a large frame from the peer ("in") or to it ("out") is arriving, and the peer is running. */
  frameProgress?(peer: MemberId, direction: "in" | "out", incoming?: PartialFrame): void;
  /** Called when the link to the peer is up and can carry frames. */
  linkUp(peer: MemberId): void;
  /**
   * Called once each time a link breaks or a connection attempt fails (connection refused, timeout, handshake
   * rejected).
   */
  linkLost(peer: MemberId, reason: Error): void;
  /**
   * Called for each handshake response in which the expected member of this cluster reports that this member was
   * removed.
   */
  removed?(by: MemberId): void;
  /** Called for each handshake response from another cluster, or from another process with this member's ID. */
  conflict?(): void;
}

export interface LinkStatus {
  readonly connected: boolean;
  readonly queuedBytes: number;
  readonly droppedFrames: number;
  /** Why the link last broke or failed to connect. Null if it is up or has not failed yet. */
  readonly lastError: string | null;
}

export interface Transport {
  /**
   * Queues a frame. Returns false if it was dropped because the link is down, the frame is too large or the queue is
   * full. `bulk` frames have a lower queue limit.
   */
  send(to: MemberId, group: GroupId, kind: FrameKind, pieces: readonly Uint8Array[], bulk: boolean): boolean;
  /** Sends the frames queued since the last flush, with one write per link. */
  flush(): void;
  /**
   * Sets the peers to keep links to. Other members that connect to us on their own initiative are dialled back at their
   * advertised addresses while they stay connected.
   */
  setPeers(peers: readonly Peer[]): void;
  link(peer: MemberId): LinkStatus | null;
  close(): Promise<void>;
}
