/**
 * The transport itself: one link to each peer, and the connections that peers made to us.
 *
 * Each member dials every peer and sends on the connection it dialled; what it receives comes in on those it accepted.
 * So no two members ever have to agree on which of two crossing connections to keep, and a peer that can be reached
 * but cannot reach us is still written to.
 *
 * A member that was away while others took its place knows none of the present ones, and could not answer the leader that
 * dials it. So each says hello with its own addresses (as etcd does, in the header `X-PeerURLs`), and who is not named by
 * `setPeers` is dialled back there as long as it is connected (unless it is so only in return). What a named peer says so is
 * tried behind its own addresses: the list may be older than its last move. Until it has said something, so are addresses
 * where somebody else may be.
 */
import type { Address, Connection, Environment, Listener, MemberId, Scheduled } from "../../environment.ts";
import { GrpcStatus, isError, QuorateError } from "../../errors.ts";
import { addressText, amongListeners } from "../../shared/wire/urls.ts";
import { Acceptor, type AcceptorEvents } from "./acceptor.ts";
import { type Checksum, crc32 } from "./checksum.ts";
import type { LinkTraffic, TransportContext } from "./context.ts";
import { FRAME_HEADER_BYTES } from "./frame.ts";
import { idText } from "./handshake.ts";
import { type TransportLimits, transportLimits } from "./limits.ts";
import { Link, type LinkEvents } from "./link.ts";
import type { FrameKind, LinkStatus, Peer, Transport, TransportEvents, TransportIdentity } from "./transport.ts";

export interface TransportOptions {
  readonly environment: Pick<Environment, "clock" | "random" | "network" | "logger">;
  readonly identity: TransportIdentity;
  /** Default: unknown until `setBootstrapId`. */
  readonly bootstrapId?: bigint;
  /** Whether to refuse members of command format 1. Default: no. */
  readonly refusesFormat1?: () => boolean;
  /** Where peers connect to. Port 0: any free one, told by `addresses`. */
  readonly listenAddresses: readonly Address[];
  /** Where peers can reach this member, if it is to be told to them; at most 8 (`address-list.ts`). */
  readonly advertisedAddresses?: readonly Address[];
  /** Where any of the others may be, if it is not where it was named: all may have moved at once, so that nobody could tell. */
  readonly otherAddresses?: readonly Address[];
  readonly events: TransportEvents;
  /** Whether a member was removed from the cluster, as far as is known here. Default: nobody was. */
  readonly isRemoved?: (id: MemberId) => boolean;
  /** What `inquire` learns here: which cluster this is. Default: nothing, an empty answer. */
  readonly describe?: () => Uint8Array;
  readonly limits?: Partial<TransportLimits>;
  /** CRC-32; default: `crc32` of this room, which needs no host. Node's `zlib.crc32` is quicker. */
  readonly checksum?: Checksum;
}

export interface PeerTransport extends Transport {
  /** Where it listens, in the order of `listenAddresses`. */
  readonly addresses: readonly Address[];
  /** Disconnects and refuses members with another bootstrap ID. */
  setBootstrapId(id: bigint): void;
  /** Null: there is no link to it. */
  traffic(peer: MemberId): LinkTraffic | null;
}

/**
 * Listens, and is ready for `setPeers`. No event comes before it resolves.
 * @throws QuorateError PEER_LISTEN (its cause is the system's error), CONFIG
 */
export async function createTransport(options: TransportOptions): Promise<PeerTransport> {
  const limits = transportLimits(options.limits);
  const links = new Links(options, limits);
  await links.listen(options.listenAddresses);
  return links;
}

/** What a peer has sent. */
interface ReceivedTraffic {
  frames: number;
  bytes: number;
}

class Links implements PeerTransport {
  readonly #context: TransportContext;
  readonly #events: TransportEvents;
  readonly #acceptor: Acceptor;
  /** Those of `setPeers`. */
  #listed: ReadonlyMap<MemberId, Peer> = new Map();
  /** Where those that are named or connected last said that they can be reached. */
  readonly #advertisedByPeer = new Map<MemberId, readonly Address[]>();
  readonly #otherAddresses: readonly Address[];
  /** Those of `otherAddresses` at which nobody was named. */
  #unlistedAddresses: readonly Address[] = [];
  /** To all that are named, and back to those that are connected without being named. */
  readonly #links = new Map<MemberId, Link>();
  /** Links with frames for the next `flush`. */
  readonly #unflushed = new Set<Link>();
  readonly #received = new Map<MemberId, ReceivedTraffic>();
  #listeners: Listener[] = [];
  /** Accepted before all listeners were there. */
  #earlyConnections: Connection[] | null = [];
  #ticker: Scheduled | null = null;
  #closed = false;

  constructor(options: TransportOptions, limits: TransportLimits) {
    const { clock, random, network, logger } = options.environment;
    const { clusterId, memberId } = options.identity;
    if (memberId === 0n) {
      throw new QuorateError("CONFIG", GrpcStatus.invalidArgument, "the member id is 0, which stands for none");
    }
    const identity = { clusterId, memberId, nonce: random.uint64() };
    this.#otherAddresses = options.otherAddresses ?? [];
    const checksum = options.checksum ?? crc32;
    const advertised = options.advertisedAddresses ?? [];
    const bootstrapId = options.bootstrapId ?? 0n;
    this.#context = { clock, random, network, logger, identity, bootstrapId, advertised, limits, checksum };
    this.#events = options.events;
    this.#acceptor = new Acceptor(this.#context, this.#acceptorEvents(options));
  }

  get addresses(): readonly Address[] {
    return this.#listeners.map((listener) => listener.address);
  }

  async listen(addresses: readonly Address[]): Promise<void> {
    for (const address of addresses.map((configured) => amongListeners(configured, addresses))) {
      try {
        this.#listeners.push(await this.#context.network.listen(address, (connection) => this.#accept(connection)));
      } catch (cause) {
        await this.close();
        const detail = isError(cause) ? cause.message : String(cause);
        const message = `cannot listen for peers on ${addressText(address)}: ${detail}`;
        throw new QuorateError("PEER_LISTEN", GrpcStatus.failedPrecondition, message, { cause });
      }
    }
    const { clock } = this.#context;
    clock.soon(() => {
      const early = this.#earlyConnections ?? [];
      this.#earlyConnections = null;
      for (const connection of early) this.#accept(connection);
    });
    this.#scheduleTick();
  }

  send(to: MemberId, group: number, kind: FrameKind, pieces: readonly Uint8Array[], bulk: boolean): boolean {
    const link = this.#links.get(to);
    if (link === undefined || !link.send(group, kind, pieces, bulk)) return false;
    this.#unflushed.add(link);
    return true;
  }

  flush(): void {
    if (this.#unflushed.size === 0) return;
    for (const link of this.#unflushed) link.flush();
    this.#unflushed.clear();
  }

  setPeers(peers: readonly Peer[]): void {
    if (this.#closed) return;
    const listed = new Map<MemberId, Peer>();
    for (const peer of peers) if (peer.id !== this.#context.identity.memberId) listed.set(peer.id, peer);
    this.#listed = listed;
    this.#unlistedAddresses = without(
      this.#otherAddresses,
      peers.flatMap(({ addresses }) => addresses),
    );
    this.#acceptor.closeUnlisted();
    for (const id of this.#links.keys()) if (!listed.has(id)) this.#reconcileLink(id);
    for (const id of listed.keys()) this.#reconcileLink(id);
  }

  setBootstrapId(id: bigint): void {
    this.#context.bootstrapId = id;
    for (const link of this.#links.values()) link.announceBootstrapId();
    this.#acceptor.checkBootstrapIds();
  }

  link(peer: MemberId): LinkStatus | null {
    return this.#links.get(peer)?.status ?? null;
  }

  traffic(peer: MemberId): LinkTraffic | null {
    const link = this.#links.get(peer);
    if (link === undefined) return null;
    const received = this.#received.get(peer);
    return { ...link.sentTraffic, receivedFrames: received?.frames ?? 0, receivedBytes: received?.bytes ?? 0 };
  }

  async close(): Promise<void> {
    this.#closed = true;
    this.#ticker?.cancel();
    for (const link of this.#links.values()) link.close();
    this.#links.clear();
    this.#unflushed.clear();
    this.#acceptor.close("the member is shutting down");
    for (const connection of this.#earlyConnections ?? []) connection.destroy();
    this.#earlyConnections = null;
    const listeners = this.#listeners;
    this.#listeners = [];
    await Promise.all(listeners.map((listener) => listener.close()));
  }

  readonly #linkEvents: LinkEvents = {
    up: (peer) => this.#events.linkUp(peer),
    lost: (peer, reason) => this.#events.linkLost(peer, reason),
    removed: (by) => this.#events.removed?.(by),
  };

  #acceptorEvents({ describe, isRemoved, refusesFormat1, events }: TransportOptions): AcceptorEvents {
    return {
      isListed: (peer) => this.#listed.has(peer),
      isRemoved: isRemoved ?? (() => false),
      refusesFormat1: refusesFormat1 ?? (() => false),
      describe: describe ?? (() => new Uint8Array(0)),
      frame: (peer, group, kind, payload) => {
        const received = this.#received.get(peer);
        if (received !== undefined) {
          received.frames++;
          received.bytes += FRAME_HEADER_BYTES + payload.length;
        }
        events.frame(peer, group, kind, payload);
      },
      connected: (peer, addresses) => this.#onPeerConnected(peer, addresses),
      disconnected: (peer) => this.#onInboundChanged(peer),
    };
  }

  #accept(connection: Connection): void {
    if (this.#closed) connection.destroy();
    else if (this.#earlyConnections !== null) this.#earlyConnections.push(connection);
    else this.#acceptor.accept(connection);
  }

  /** Makes the link to one member what it should be: none, one to where it was named, or one to where it says it is. */
  #reconcileLink(id: MemberId): void {
    // What a link tells of its change may have led its owner to close everything.
    if (this.#closed) return;
    const listed = this.#listed.get(id);
    const advertised = this.#advertisedByPeer.get(id) ?? [];
    const link = this.#links.get(id);
    if (listed === undefined && (advertised.length === 0 || !this.#acceptor.wantsLink(id))) {
      link?.close();
      if (link !== undefined) this.#unflushed.delete(link);
      this.#links.delete(id);
      if (this.#acceptor.has(id)) return;
      this.#advertisedByPeer.delete(id);
      this.#received.delete(id);
      return;
    }
    const fallback = advertised.length > 0 ? advertised : this.#unlistedAddresses;
    const addresses = listed === undefined ? advertised : [...listed.addresses, ...without(fallback, listed.addresses)];
    const peer = { id, addresses, isDialBack: listed === undefined };
    if (link === undefined) this.#links.set(id, new Link(this.#context, this.#linkEvents, peer));
    else link.update(peer);
  }

  #onPeerConnected(peer: MemberId, addresses: readonly Address[]): void {
    if (!this.#received.has(peer)) this.#received.set(peer, { frames: 0, bytes: 0 });
    this.#advertisedByPeer.set(peer, addresses);
    this.#onInboundChanged(peer);
  }

  /** Does what a peer's connection, or its end, asks for; tells of a link that ends with it. */
  #onInboundChanged(peer: MemberId): void {
    const wasUp = this.#links.get(peer)?.connected === true;
    this.#reconcileLink(peer);
    if (!wasUp || this.#links.has(peer)) return;
    const message = `member ${idText(peer)}: link lost: it is not in the member list and has no inbound connection`;
    this.#events.linkLost(peer, new QuorateError("PEER_LOST", GrpcStatus.unavailable, message));
  }

  #scheduleTick(): void {
    const { clock, limits } = this.#context;
    this.#ticker = clock.after(limits.pingIntervalMs, () => {
      for (const link of this.#links.values()) link.tick();
      this.#acceptor.tick();
      if (!this.#closed) this.#scheduleTick();
    });
  }
}

function without(addresses: readonly Address[], others: readonly Address[]): readonly Address[] {
  return addresses.filter(({ host, port }) => !others.some((other) => other.host === host && other.port === port));
}
