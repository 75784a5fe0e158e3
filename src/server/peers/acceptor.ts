/** The connections that others made to us: who may come in, and which connection of a peer is the one that counts. */
import type { Address, Connection, GroupId, MemberId } from "../../environment.ts";
import type { TransportContext } from "./context.ts";
import {
  bootstrapConflict,
  HandshakeCode,
  type HandshakeResponse,
  type Hello,
  idText,
  refusal,
  respondToHello,
} from "./handshake.ts";
import { Inbound, type InboundEvents } from "./inbound.ts";
import type { FrameKind } from "./transport.ts";

/** What the owner knows and is told. */
export interface AcceptorEvents {
  /** Whether it is one of those that the owner wants links to. */
  isListed(peer: MemberId): boolean;
  /** Whether it was removed from the cluster: it never comes back under this id. */
  isRemoved(peer: MemberId): boolean;
  /** Whether the log has commands that a member of command format 1 cannot apply. */
  refusesFormat1(): boolean;
  /** What somebody who is no member may know of the cluster. */
  describe(): Uint8Array;
  frame(peer: MemberId, group: GroupId, kind: FrameKind, payload: Uint8Array): void;
  /** A peer is in, with its first or a further connection, and says where it can be reached itself. */
  connected(peer: MemberId, addresses: readonly Address[]): void;
  /** A peer's connection ended, and it has no other. */
  disconnected(peer: MemberId): void;
}

/** Above this many members that are turned away they are told of anew. */
const MAX_LOGGED_REFUSALS = 32;

interface ConnectedPeer {
  readonly inbound: Inbound;
  readonly hello: Hello;
}

export class Acceptor {
  readonly #context: TransportContext;
  readonly #events: AcceptorEvents;
  /** The connection on which each peer sends (the latest, if it made several), and how it began. */
  readonly #connected = new Map<MemberId, ConnectedPeer>();
  /** Who was turned away since it was last let in, and why. */
  readonly #loggedRefusals = new Map<MemberId, string>();
  /** Those that have not said who they are or were turned away, oldest first. */
  readonly #pending = new Set<Inbound>();

  constructor(context: TransportContext, events: AcceptorEvents) {
    this.#context = context;
    this.#events = events;
  }

  has(peer: MemberId): boolean {
    return this.#connected.has(peer);
  }

  /** Whether a peer is connected for its own sake: not if it only dialled back because we did. */
  wantsLink(peer: MemberId): boolean {
    const entry = this.#connected.get(peer);
    return entry !== undefined && entry.hello.isDialBack !== true;
  }

  accept(connection: Connection): void {
    // The oldest goes, not the newest: so idle connections of strangers cannot keep a peer out.
    const [oldest] = this.#pending;
    if (oldest !== undefined && this.#pending.size >= this.#context.limits.maxPendingConnections) {
      this.#pending.delete(oldest);
      oldest.close("too many connections with a pending handshake");
    }
    this.#pending.add(new Inbound(this.#context, this.#inboundEvents, connection));
  }

  /** Once each ping interval. */
  tick(): void {
    for (const { inbound } of this.#connected.values()) inbound.tick();
  }

  /**
   * The owner names others than before. Of those that it does not, two kinds have to begin anew: members that were
   * removed, which connect again and are told; and those that dialled back, which connect again if they name us by now.
   */
  closeUnlisted(): void {
    for (const [peer, { inbound, hello }] of this.#connected) {
      if (this.#events.isListed(peer)) continue;
      const isRemoved = this.#events.isRemoved(peer);
      if (!isRemoved && hello.isDialBack !== true) continue;
      this.#connected.delete(peer);
      inbound.close(isRemoved ? "the member was removed from the cluster" : "it is not in the member list any more");
      this.#events.disconnected(peer);
    }
  }

  checkBootstrapIds(): void {
    for (const { inbound } of this.#connected.values()) inbound.checkBootstrapId();
  }

  /** Ends all of them; the owner is not told. */
  close(reason: string): void {
    for (const inbound of this.#pending) inbound.close(reason);
    for (const { inbound } of this.#connected.values()) inbound.close(reason);
    this.#pending.clear();
    this.#connected.clear();
  }

  readonly #inboundEvents: InboundEvents = {
    authorize: (hello, remote) => {
      const response = this.#authorize(hello);
      if (response.code === HandshakeCode.accepted) this.#loggedRefusals.delete(hello.from);
      else this.#logRefusal(hello.from, remote, response);
      return response;
    },
    describe: () => this.#events.describe(),
    up: (inbound, hello) => this.#register(inbound, hello),
    frame: (peer, group, kind, payload) => this.#events.frame(peer, group, kind, payload),
    closed: (inbound) => this.#forget(inbound),
  };

  #authorize(hello: Hello): HandshakeResponse {
    const { identity, limits } = this.#context;
    const response = respondToHello(hello, identity);
    if (response.code !== HandshakeCode.accepted) return response;
    const conflict = bootstrapConflict(hello.bootstrapId ?? 0n, this.#context.bootstrapId);
    if (conflict !== null) return refusal(identity, HandshakeCode.wrongCluster, conflict);
    const peerName = idText(hello.from);
    if (this.#events.isRemoved(hello.from)) {
      const reason = `${peerName} was removed from the cluster permanently: add a new member to replace it`;
      return refusal(identity, HandshakeCode.removed, reason);
    }
    if (hello.bootstrapId === undefined && this.#events.refusesFormat1()) {
      const reason = `${peerName} runs a version that cannot apply the revision bump of a restored cluster: upgrade it`;
      return refusal(identity, HandshakeCode.wrongVersion, reason);
    }
    const existing = this.#connected.get(hello.from);
    if (existing !== undefined && existing.hello.nonce !== hello.nonce && existing.inbound.isAlive) {
      // With a copy of its data, say. Two that vote and acknowledge as one would undo what is committed.
      return refusal(
        identity,
        HandshakeCode.sameMember,
        `${peerName} is already connected: another process has the same member ID`,
      );
    }
    if (this.#events.isListed(hello.from) || existing !== undefined) return response;
    let unknown = 0;
    for (const peer of this.#connected.keys()) if (!this.#events.isListed(peer)) unknown++;
    if (unknown < limits.maxUnknownPeers) return response;
    const reason = `${peerName} is not in the member list, and ${unknown} such members are connected already`;
    return refusal(identity, HandshakeCode.tooManyUnknown, reason);
  }

  /** Whoever is turned away tries again each second, perhaps for ever: it is told of once a reason. */
  #logRefusal(peer: MemberId, remote: string, { code, reason }: HandshakeResponse): void {
    const isNewReason = this.#loggedRefusals.get(peer) !== reason;
    if (this.#loggedRefusals.size >= MAX_LOGGED_REFUSALS) this.#loggedRefusals.clear();
    this.#loggedRefusals.set(peer, reason);
    const message = `member ${idText(peer)} at ${remote} rejected: ${reason}`;
    this.#context.logger[isNewReason ? "warn" : "debug"]({ peer: idText(peer), remote, code }, message);
  }

  /** The newest connection of a peer is the one that counts: nothing of an older one may come after it. */
  #register(inbound: Inbound, hello: Hello): void {
    const { from, addresses = [] } = hello;
    this.#pending.delete(inbound);
    this.#connected.get(from)?.inbound.close("the peer made a new connection");
    this.#connected.set(from, { inbound, hello });
    this.#events.connected(from, addresses);
  }

  #forget(inbound: Inbound): void {
    this.#pending.delete(inbound);
    for (const [peer, entry] of this.#connected) {
      if (entry.inbound !== inbound) continue;
      this.#connected.delete(peer);
      this.#events.disconnected(peer);
      return;
    }
  }
}
