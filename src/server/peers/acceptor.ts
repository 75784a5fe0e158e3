/** Accepts inbound peer connections: decides which peers may connect, and tracks each peer's current connection. */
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

/** The callbacks through which the acceptor queries and notifies the transport. */
export interface AcceptorEvents {
  /** Returns true if the peer is in the transport's member list. */
  isListed(peer: MemberId): boolean;
  /** Returns true if the peer was removed from the cluster. A removed member ID is never reused. */
  isRemoved(peer: MemberId): boolean;
  /** Returns true if the log has commands that a member that supports only command format 1 cannot apply. */
  refusesFormat1(): boolean;
  /** Returns the cluster description that is sent in response to a cluster query from a non-member. */
  describe(): Uint8Array;
  frame(peer: MemberId, group: GroupId, kind: FrameKind, payload: Uint8Array): void;
  readonly framePart: InboundEvents["framePart"];
  readonly receipt: InboundEvents["receipt"];
  /** Called whenever a connection from the peer is accepted, with the addresses that the peer advertised. */
  connected(peer: MemberId, addresses: readonly Address[]): void;
  /** Called when the peer's current connection closes without being replaced. */
  disconnected(peer: MemberId): void;
}

/** Maximum number of remembered refusals. At this limit all are forgotten, so each is logged as a warning again. */
const MAX_LOGGED_REFUSALS = 32;

interface ConnectedPeer {
  readonly inbound: Inbound;
  readonly hello: Hello;
}

export class Acceptor {
  readonly #context: TransportContext;
  readonly #events: AcceptorEvents;
  /** Each peer's most recent connection, and the hello that opened it. */
  readonly #connected = new Map<MemberId, ConnectedPeer>();
  /** The last logged refusal reason for each peer. Cleared when the peer is accepted. */
  readonly #loggedRefusals = new Map<MemberId, string>();
  /** Connections that are still in the handshake or were refused, oldest first. */
  readonly #pending = new Set<Inbound>();

  constructor(context: TransportContext, events: AcceptorEvents) {
    this.#context = context;
    this.#events = events;
  }

  has(peer: MemberId): boolean {
    return this.#connected.has(peer);
  }

  /**
   * Returns true if the peer connected on its own initiative, rather than dialling back in response to our connection.
   */
  wantsLink(peer: MemberId): boolean {
    const entry = this.#connected.get(peer);
    return entry !== undefined && entry.hello.isDialBack !== true;
  }

  accept(connection: Connection): void {
    // Evict the oldest pending connection, so that idle connections from non-members cannot lock a peer out.
    const [oldest] = this.#pending;
    if (oldest !== undefined && this.#pending.size >= this.#context.limits.maxPendingConnections) {
      this.#pending.delete(oldest);
      oldest.close("too many connections with a pending handshake");
    }
    this.#pending.add(new Inbound(this.#context, this.#inboundEvents, connection));
  }

  /** Must be called once per ping interval. */
  tick(): void {
    for (const { inbound } of this.#connected.values()) inbound.tick();
  }

  /**
   * Called when the member list changes. Closes the connections of two kinds of unlisted peers: removed members, which
   * learn of their removal when they reconnect, and peers that only dialled back, which reconnect if we are now in
   * their member list.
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

  /** Closes all connections without emitting events. */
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
    framePart: (peer, sequence, receivedBytes) => this.#events.framePart(peer, sequence, receivedBytes),
    receipt: (peer) => this.#events.receipt(peer),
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
      // The peer has a live connection from another process, so one of the two may have been started from a copy of the
      // data directory. Two processes that vote and acknowledge under one member ID could lose committed entries.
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

  /**
   * Logs a refusal. A refused peer retries every second, possibly forever, so a repeated reason is logged only at debug
   * level.
   */
  #logRefusal(peer: MemberId, remote: string, { code, reason }: HandshakeResponse): void {
    const isNewReason = this.#loggedRefusals.get(peer) !== reason;
    if (this.#loggedRefusals.size >= MAX_LOGGED_REFUSALS) this.#loggedRefusals.clear();
    this.#loggedRefusals.set(peer, reason);
    const message = `member ${idText(peer)} at ${remote} rejected: ${reason}`;
    this.#context.logger[isNewReason ? "warn" : "debug"]({ peer: idText(peer), remote, code }, message);
  }

  /**
   * Makes `inbound` the peer's current connection. Closes the previous one, so that no older frame is delivered after a
   * newer one.
   */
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
