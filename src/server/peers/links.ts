/**
 * The peer transport: one outbound link to each peer, plus the inbound connections from peers.
 *
 * Each member dials every peer, sends on the connections that it dialled and receives on those that it accepted. Two
 * members therefore never have to agree on which of two simultaneous connections to keep, and we can still send to a
 * peer that cannot reach us.
 *
 * A member that was offline while the membership changed may know none of the current members, and so could not respond
 * to the leader. Each hello therefore carries the sender's addresses, like etcd's `X-PeerURLs` header. A peer that was
 * not passed to `setPeers` is dialled back at those addresses while it stays connected, unless its own connection is a
 * dial-back. For a listed peer, the advertised addresses are tried after the listed ones, which may be out of date.
 * Until the peer has advertised any, `otherAddresses` are tried after the listed ones.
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
  /** The cluster's bootstrap ID. Default: unknown until `setBootstrapId` is called. */
  readonly bootstrapId?: bigint;
  /** Returns true if members that support only command format 1 must be refused. Default: always false. */
  readonly refusesFormat1?: () => boolean;
  /** Addresses to listen on for peers. Port 0 selects a free port, which `addresses` reports. */
  readonly listenAddresses: readonly Address[];
  /** Addresses to advertise to peers in the hello; at most 8 (`address-list.ts`). */
  readonly advertisedAddresses?: readonly Address[];
  /**
   * Fallback addresses for peers that are not at their listed addresses. Needed when all members move at once, because
   * none can then reach another to advertise its new address.
   */
  readonly otherAddresses?: readonly Address[];
  readonly events: TransportEvents;
  /** Returns true if the member is known to have been removed from the cluster. Default: always false. */
  readonly isRemoved?: (id: MemberId) => boolean;
  /** Returns the cluster description for `queryCluster`. Default: an empty description. */
  readonly describe?: () => Uint8Array;
  readonly limits?: Partial<TransportLimits>;
  /** The shortest interval between receipts for large frames (`frame-progress.ts`). Default: none are sent. */
  readonly receiptIntervalMs?: number;
  /** CRC-32 implementation. Default: the portable `crc32` in `checksum.ts`. Node's `zlib.crc32` is faster. */
  readonly checksum?: Checksum;
}

export interface PeerTransport extends Transport {
  /** The bound addresses, in the order of `listenAddresses`. */
  readonly addresses: readonly Address[];
  /** Sets the bootstrap ID. Members with a different bootstrap ID are then disconnected and refused. */
  setBootstrapId(id: bigint): void;
  /** Returns the traffic counters for a peer, or null if there is no link to it. */
  traffic(peer: MemberId): LinkTraffic | null;
}

/**
 * Creates a transport and starts listening. No events are emitted before the promise resolves.
 * @throws QuorateError PEER_LISTEN (with the system error as its cause), CONFIG
 */
export async function createTransport(options: TransportOptions): Promise<PeerTransport> {
  const limits = transportLimits(options.limits);
  const links = new Links(options, limits);
  await links.listen(options.listenAddresses);
  return links;
}

/** Counters of the traffic received from one peer. */
interface ReceivedTraffic {
  frames: number;
  bytes: number;
}

class Links implements PeerTransport {
  readonly #context: TransportContext;
  readonly #events: TransportEvents;
  readonly #acceptor: Acceptor;
  /** The member list from the last `setPeers` call, without this member. */
  #listed: ReadonlyMap<MemberId, Peer> = new Map();
  /** The addresses that each listed or connected peer last advertised. */
  readonly #advertisedByPeer = new Map<MemberId, readonly Address[]>();
  readonly #otherAddresses: readonly Address[];
  /** The entries of `otherAddresses` that are not the address of any listed member. */
  #unlistedAddresses: readonly Address[] = [];
  /** Links to all listed peers, plus dial-back links to connected peers that are not listed. */
  readonly #links = new Map<MemberId, Link>();
  /** Links with frames for the next `flush`. */
  readonly #unflushed = new Set<Link>();
  readonly #received = new Map<MemberId, ReceivedTraffic>();
  #listeners: Listener[] = [];
  /** Connections accepted during startup, held until all listeners are ready. Null once startup is complete. */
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
    receiving: (peer, frame) => this.#events.frameProgress?.(peer, "in", frame),
    conflict: () => this.#events.conflict?.(),
    removed: (by) => this.#events.removed?.(by),
  };

  #acceptorEvents({
    describe,
    isRemoved,
    refusesFormat1,
    events,
    receiptIntervalMs,
  }: TransportOptions): AcceptorEvents {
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
      framePart: (peer, sequence, receivedBytes) =>
        receiptIntervalMs !== undefined &&
        this.#links.get(peer)?.sendReceipt(sequence, receivedBytes, receiptIntervalMs) === true,
      receipt: (peer) => events.frameProgress?.(peer, "out"),
      connected: (peer, addresses) => this.#onPeerConnected(peer, addresses),
      disconnected: (peer) => this.#onInboundChanged(peer),
    };
  }

  #accept(connection: Connection): void {
    if (this.#closed) connection.destroy();
    else if (this.#earlyConnections !== null) this.#earlyConnections.push(connection);
    else this.#acceptor.accept(connection);
  }

  /**
   * Creates, updates or closes the link to one member, according to the member list and the member's inbound
   * connection.
   */
  #reconcileLink(id: MemberId): void {
    // The handler of an earlier link event may have closed the transport.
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

  /**
   * Reconciles the link after a peer's inbound connection opens or closes. Emits `linkLost` if that closes a link that
   * was up.
   */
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
    this.#ticker.deferrable?.();
  }
}

function without(addresses: readonly Address[], others: readonly Address[]): readonly Address[] {
  return addresses.filter(({ host, port }) => !others.some((other) => other.host === host && other.port === port));
}
