/** The connections that others made to us: who may come in, and which connection of a peer is the one that counts. */
import type { Address, Connection, GroupId, MemberId } from "../../environment.ts";
import type { TransportContext } from "./context.ts";
import { type Answer, AnswerCode, answerTo, bootstrapConflict, type Hello, idText, refusal } from "./handshake.ts";
import { Inbound, type InboundEvents } from "./inbound.ts";
import type { FrameKind } from "./transport.ts";

/** What the owner knows and is told. */
export interface InboundsEvents {
  /** Whether it is one of those that the owner wants links to. */
  isNamed(peer: MemberId): boolean;
  /** Whether it was removed from the cluster: it never comes back under this id. */
  isRemoved(peer: MemberId): boolean;
  /** Whether the log has commands that a member of command format 1 cannot apply. */
  refusesFormat1(): boolean;
  /** What somebody who is no member may know of the cluster. */
  describe(): Uint8Array;
  frame(peer: MemberId, group: GroupId, kind: FrameKind, payload: Uint8Array): void;
  /** A peer is in, with its first or a further connection, and says where it can be reached itself. */
  greeted(peer: MemberId, addresses: readonly Address[]): void;
  /** A peer's connection ended, and it has no other. */
  left(peer: MemberId): void;
}

/** Above this many members that are turned away they are told of anew. */
const MAX_TOLD_REFUSALS = 32;

interface Guest {
  readonly inbound: Inbound;
  readonly hello: Hello;
}

export class Inbounds {
  readonly #context: TransportContext;
  readonly #events: InboundsEvents;
  /** The connection on which each peer sends (the latest, if it made several), and how it began. */
  readonly #guests = new Map<MemberId, Guest>();
  /** Who was turned away since it was last let in, and why. */
  readonly #toldRefusals = new Map<MemberId, string>();
  /** Those that have not said who they are or were turned away, oldest first. */
  readonly #pending = new Set<Inbound>();

  constructor(context: TransportContext, events: InboundsEvents) {
    this.#context = context;
    this.#events = events;
  }

  has(peer: MemberId): boolean {
    return this.#guests.has(peer);
  }

  /** Whether a peer is connected for its own sake: not if it only dialled back because we did. */
  wantsLink(peer: MemberId): boolean {
    const guest = this.#guests.get(peer);
    return guest !== undefined && guest.hello.inReturn !== true;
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
    for (const { inbound } of this.#guests.values()) inbound.tick();
  }

  /**
   * The owner names others than before. Of those that it does not, two kinds have to begin anew: members that were
   * removed, which connect again and are told; and those that dialled back, which connect again if they name us by now.
   */
  sift(): void {
    for (const [peer, { inbound, hello }] of this.#guests) {
      if (this.#events.isNamed(peer)) continue;
      const isRemoved = this.#events.isRemoved(peer);
      if (!isRemoved && hello.inReturn !== true) continue;
      this.#guests.delete(peer);
      inbound.close(isRemoved ? "the member was removed from the cluster" : "it is not in the member list any more");
      this.#events.left(peer);
    }
  }

  checkBootstrapIds(): void {
    for (const { inbound } of this.#guests.values()) inbound.checkBootstrapId();
  }

  /** Ends all of them; the owner is not told. */
  close(reason: string): void {
    for (const inbound of this.#pending) inbound.close(reason);
    for (const { inbound } of this.#guests.values()) inbound.close(reason);
    this.#pending.clear();
    this.#guests.clear();
  }

  readonly #inboundEvents: InboundEvents = {
    judge: (hello, remote) => {
      const answer = this.#judge(hello);
      if (answer.code === AnswerCode.accepted) this.#toldRefusals.delete(hello.from);
      else this.#tellRefusal(hello.from, remote, answer);
      return answer;
    },
    describe: () => this.#events.describe(),
    up: (inbound, hello) => this.#takeIn(inbound, hello),
    frame: (peer, group, kind, payload) => this.#events.frame(peer, group, kind, payload),
    closed: (inbound) => this.#forget(inbound),
  };

  #judge(hello: Hello): Answer {
    const { identity, limits } = this.#context;
    const answer = answerTo(hello, identity);
    if (answer.code !== AnswerCode.accepted) return answer;
    const conflict = bootstrapConflict(hello.bootstrapId ?? 0n, this.#context.bootstrapId);
    if (conflict !== null) return refusal(identity, AnswerCode.wrongCluster, conflict);
    const who = idText(hello.from);
    if (this.#events.isRemoved(hello.from)) {
      const reason = `${who} was removed from the cluster permanently: add a new member to replace it`;
      return refusal(identity, AnswerCode.removed, reason);
    }
    if (hello.bootstrapId === undefined && this.#events.refusesFormat1()) {
      const reason = `${who} runs a version that cannot apply the revision bump of a restored cluster: upgrade it`;
      return refusal(identity, AnswerCode.wrongVersion, reason);
    }
    const present = this.#guests.get(hello.from);
    if (present !== undefined && present.hello.nonce !== hello.nonce && present.inbound.isAlive) {
      // With a copy of its data, say. Two that vote and acknowledge as one would undo what is committed.
      return refusal(
        identity,
        AnswerCode.sameMember,
        `${who} is already connected: another process has the same member ID`,
      );
    }
    if (this.#events.isNamed(hello.from) || present !== undefined) return answer;
    let unknown = 0;
    for (const peer of this.#guests.keys()) if (!this.#events.isNamed(peer)) unknown++;
    if (unknown < limits.maxUnknownPeers) return answer;
    const reason = `${who} is not in the member list, and ${unknown} such members are connected already`;
    return refusal(identity, AnswerCode.tooManyUnknown, reason);
  }

  /** Whoever is turned away tries again each second, perhaps for ever: it is told of once a reason. */
  #tellRefusal(peer: MemberId, remote: string, { code, reason }: Answer): void {
    const news = this.#toldRefusals.get(peer) !== reason;
    if (this.#toldRefusals.size >= MAX_TOLD_REFUSALS) this.#toldRefusals.clear();
    this.#toldRefusals.set(peer, reason);
    const message = `member ${idText(peer)} at ${remote} rejected: ${reason}`;
    this.#context.logger[news ? "warn" : "debug"]({ peer: idText(peer), remote, code }, message);
  }

  /** The newest connection of a peer is the one that counts: nothing of an older one may come after it. */
  #takeIn(inbound: Inbound, hello: Hello): void {
    const { from, addresses = [] } = hello;
    this.#pending.delete(inbound);
    this.#guests.get(from)?.inbound.close("the peer made a new connection");
    this.#guests.set(from, { inbound, hello });
    this.#events.greeted(from, addresses);
  }

  #forget(inbound: Inbound): void {
    this.#pending.delete(inbound);
    for (const [peer, guest] of this.#guests) {
      if (guest.inbound !== inbound) continue;
      this.#guests.delete(peer);
      this.#events.left(peer);
      return;
    }
  }
}
