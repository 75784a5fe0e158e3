/**
 * The outbound link to one peer: the connection that this member dials and sends on.
 *
 *     waiting -> connecting -> handshake -> up
 *        ^____________|___________|_________|       on any failure; `close` is valid in every state
 */
import type { Address, Connection, MemberId, Scheduled } from "../../environment.ts";
import { GrpcStatus, isError, QuorateError } from "../../errors.ts";
import { addressText } from "../../shared/wire/urls.ts";
import type { LinkTraffic, TransportContext } from "./context.ts";
import { FRAME_HEADER_BYTES, FrameReader, frameHeader, PING, PONG } from "./frame.ts";
import { FrameProgress, RECEIPT } from "./frame-progress.ts";
import {
  decodeHandshakeResponse,
  encodeBootstrapId,
  encodeHello,
  HandshakeReader,
  type HandshakeResponse,
  idText,
  PROTOCOL_VERSION,
  reportsConflict,
  reportsRemoval,
  validateResponse,
} from "./handshake.ts";
import type { FrameKind, LinkStatus, PartialFrame, Peer } from "./transport.ts";

type LinkState =
  /** Backing off until the `retry` timer fires. */
  | { readonly type: "waiting"; readonly retry: Scheduled }
  /** Waiting for the connection to be established. */
  | { readonly type: "connecting"; readonly address: Address }
  /** Waiting for the peer's handshake response, until `deadline`. */
  | {
      readonly type: "handshake";
      readonly address: Address;
      readonly connection: Connection;
      readonly deadline: Scheduled;
    }
  /** Connected, until the connection closes, violates the protocol or times out. */
  | UpState
  /** Terminal state. */
  | { readonly type: "closed" };

interface UpState {
  readonly type: "up";
  readonly address: Address;
  readonly connection: Connection;
  /** Sequence number of the next frame. */
  sequence: number;
  /** The buffers that the next `flush` will write. `pendingFrames` and `pendingBytes` are their totals. */
  pieces: Uint8Array[];
  pendingFrames: number;
  pendingBytes: number;
  /** Bytes buffered in the connection at the last measurement. */
  queuedBytes: number;
  /**
   * `sent` and `received` are true if any data was sent or received, respectively, during the current ping interval.
   */
  sent: boolean;
  received: boolean;
  silentIntervals: number;
  /** The large frame that the peer is sending on its own connection. */
  readonly incoming: FrameProgress;
}

/** The peer that a link connects to. */
export interface LinkTarget extends Peer {
  /** True if the link exists only because the peer is connected to us. The peer then need not dial back. */
  readonly isDialBack: boolean;
}

/** Events that a link emits to the transport, after it has updated its own state. */
export interface LinkEvents {
  up(peer: MemberId): void;
  lost(peer: MemberId, reason: Error): void;
  /** The peer reported that this member was removed from the cluster. The link keeps retrying. */
  removed(by: MemberId): void;
  /** See `TransportEvents.conflict`. */
  conflict(): void;
  /** A large frame is arriving from the peer, which appears to be running. */
  receiving(peer: MemberId, frame: PartialFrame): void;
}

/**
 * Maximum number of remembered failure reasons. At this limit all are forgotten, so each is logged as a warning again.
 */
const MAX_LOGGED_REASONS = 32;

export class Link {
  readonly #context: TransportContext;
  readonly #events: LinkEvents;
  #peer: LinkTarget;
  #state: LinkState;
  /**
   * Number of consecutive failures, which determines the backoff. Reset at a ping tick if the link is up and has
   * received data since the previous tick.
   */
  #failures = 0;
  /** The `isDialBack` flag of the last hello that was sent. */
  #sentDialBack = false;
  /** The bootstrap ID that was last sent to the peer. */
  #sentBootstrapId = 0n;
  /** Counter for choosing among the peer's addresses round-robin. */
  #nextAddress = 0;
  #lastError: string | null = null;
  /** The failure reasons that have been logged since the link was last up. */
  readonly #loggedReasons = new Set<string>();
  #droppedFrames = 0;
  #sentFrames = 0;
  #sentBytes = 0;

  /** Schedules the first connection attempt on a zero-delay timer. */
  constructor(context: TransportContext, events: LinkEvents, peer: LinkTarget) {
    this.#context = context;
    this.#events = events;
    this.#peer = peer;
    this.#state = this.#waiting(0);
  }

  get status(): LinkStatus {
    const state = this.#state;
    return {
      connected: state.type === "up",
      queuedBytes: state.type === "up" ? this.#measureQueue(state) + state.pendingBytes : 0,
      droppedFrames: this.#droppedFrames,
      lastError: this.#lastError,
    };
  }

  get connected(): boolean {
    return this.#state.type === "up";
  }

  get sentTraffic(): Pick<LinkTraffic, "sentFrames" | "sentBytes"> {
    return { sentFrames: this.#sentFrames, sentBytes: this.#sentBytes };
  }

  /**
   * Queues a frame for `flush`. Returns false if the frame was dropped. The caller must not modify `pieces` afterwards.
   */
  send(group: number, kind: FrameKind, pieces: readonly Uint8Array[], bulk: boolean): boolean {
    const state = this.#state;
    let length = 0;
    for (const piece of pieces) length += piece.length;
    if (state.type !== "up" || !this.#hasCapacity(state, length, bulk)) {
      this.#droppedFrames++;
      return false;
    }
    this.#queue(state, kind, group, pieces, length);
    return true;
  }

  /** Writes all queued frames to the connection in a single call. */
  flush(): void {
    const state = this.#state;
    if (state.type !== "up" || state.pendingFrames === 0) return;
    const { pieces, pendingBytes, pendingFrames } = state;
    state.pieces = [];
    state.pendingFrames = 0;
    state.pendingBytes = 0;
    state.sent = true;
    this.#sentFrames += pendingFrames;
    this.#sentBytes += pendingBytes;
    state.queuedBytes = state.connection.write(pieces);
  }

  /**
   * Must be called once per ping interval. Sends a ping if the link is idle, and fails the link after too many silent
   * intervals.
   */
  tick(): void {
    const state = this.#state;
    if (state.type !== "up") return;
    if (state.received) {
      state.silentIntervals = 0;
      // Reset the backoff here rather than on connect, so that a link that fails right after connecting still backs
      // off.
      this.#failures = 0;
    } else {
      state.silentIntervals++;
      if (state.silentIntervals >= this.#context.limits.maxMissedPings) {
        const silence = state.silentIntervals * this.#context.limits.pingIntervalMs;
        this.#fail(this.#lost(`no data received for ${silence} ms`));
        return;
      }
    }
    if (!state.sent) {
      this.#queue(state, PING, 0, [], 0);
      this.flush();
    }
    state.received = false;
    state.sent = false;
  }

  /** Sends a receipt for a part of the peer's frame `sequence`, at most once per interval. Returns true if it did. */
  sendReceipt(sequence: number, receivedBytes: number, intervalMs: number): boolean {
    const state = this.#state;
    const now = this.#context.clock.now();
    if (state.type !== "up" || !state.incoming.recordPart(sequence, now, intervalMs)) return false;
    if (!this.#hasCapacity(state, RECEIPT.length, false)) return false;
    this.#queue(state, PING, 0, [RECEIPT], RECEIPT.length);
    this.flush();
    if (state.incoming.isPongOverdue(now)) return true;
    // The pongs may be behind this frame in a queue of the network, where a new handshake would have to wait too.
    const { pingIntervalMs, maxMissedPings } = this.#context.limits;
    const elapsedMs = now - state.incoming.startedAt;
    if (elapsedMs >= (pingIntervalMs * maxMissedPings) / 2) state.received = true;
    this.#events.receiving(this.#peer.id, { bytes: receivedBytes, elapsedMs });
    return true;
  }

  /**
   * Sends a bootstrap ID that became known after the hello. It is sent on the open connection, because reconnecting
   * could trigger an election.
   */
  announceBootstrapId(): void {
    const { bootstrapId } = this.#context;
    if (this.#state.type !== "up" || this.#sentBootstrapId === bootstrapId) return;
    this.#sentBootstrapId = bootstrapId;
    const payload = encodeBootstrapId(bootstrapId);
    this.#queue(this.#state, PING, 0, [payload], payload.length);
    this.flush();
  }

  /**
   * Updates the peer's addresses and dial-back flag. Reconnects if the current address is no longer listed, or if the
   * link has become a dial-back link since its hello was sent.
   */
  update(peer: LinkTarget): void {
    this.#peer = peer;
    const state = this.#state;
    if (state.type === "waiting" || state.type === "closed") return;
    const { host, port } = state.address;
    if (!peer.addresses.some((address) => address.host === host && address.port === port)) {
      this.#fail(this.#lost("the peer's addresses have changed"));
    } else if (peer.isDialBack && !this.#sentDialBack && state.type !== "connecting") {
      // Reconnect to send the dial-back flag, or two members that no longer list each other would keep their links open
      // forever. The opposite change needs no reconnect, because the peer closes our connection when it stops listing
      // us.
      this.#fail(this.#lost("it is connected to us, but not in the member list any more"));
    }
  }

  /** Closes the link without emitting `lost`. */
  close(): void {
    this.#leaveState();
    this.#state = { type: "closed" };
  }

  #hasCapacity(state: UpState, length: number, bulk: boolean): boolean {
    const { limits, logger } = this.#context;
    if (length > limits.maxFrameBytes) {
      const message = `frame to ${idText(this.#peer.id)} dropped: ${length} bytes, above the limit of ${limits.maxFrameBytes}`;
      logger.error({ peer: idText(this.#peer.id), bytes: length, limit: limits.maxFrameBytes }, message);
      return false;
    }
    const limit = bulk ? limits.maxBulkQueueBytes : limits.maxQueueBytes;
    const addedBytes = FRAME_HEADER_BYTES + length + state.pendingBytes;
    if (state.queuedBytes + addedBytes <= limit) return true;
    // `queuedBytes` dates from the last write, and the connection may have drained since.
    return this.#measureQueue(state) + addedBytes <= limit;
  }

  #measureQueue(state: UpState): number {
    if (state.queuedBytes > 0) state.queuedBytes = state.connection.write([]);
    return state.queuedBytes;
  }

  #queue(state: UpState, kind: number, group: number, pieces: readonly Uint8Array[], length: number): void {
    state.pieces.push(frameHeader(kind, group, state.sequence, pieces, length, this.#context.checksum), ...pieces);
    state.sequence = (state.sequence + 1) >>> 0;
    state.pendingFrames++;
    state.pendingBytes += FRAME_HEADER_BYTES + length;
  }

  #waiting(delayMs: number): LinkState {
    const retry = this.#context.clock.after(delayMs, () => this.#connect());
    retry.deferrable?.();
    return { type: "waiting", retry };
  }

  #connect(): void {
    const { network, limits } = this.#context;
    const { addresses } = this.#peer;
    const address = addresses[this.#nextAddress++ % Math.max(1, addresses.length)];
    if (address === undefined) {
      this.#fail(this.#unreachable("it has no address"));
      return;
    }
    const state: LinkState = { type: "connecting", address };
    this.#state = state;
    network.connect(address, limits.connectTimeoutMs).then(
      (connection) => {
        if (this.#state === state) this.#startHandshake(address, connection);
        else connection.destroy();
      },
      (cause: unknown) => {
        if (this.#state !== state) return;
        const detail = isError(cause) ? cause.message : String(cause);
        this.#fail(this.#unreachable(`cannot connect to ${addressText(address)}: ${detail}`, cause));
      },
    );
  }

  #startHandshake(address: Address, connection: Connection): void {
    const { clock, limits, checksum, identity, advertised } = this.#context;
    const deadline = clock.after(limits.handshakeTimeoutMs, () => {
      this.#fail(this.#unreachable(`${addressText(address)} did not respond within ${limits.handshakeTimeoutMs} ms`));
    });
    const state: LinkState = { type: "handshake", address, connection, deadline };
    this.#state = state;
    const reader = new HandshakeReader(checksum);
    let onBytes = (chunk: Uint8Array): void => {
      const progress = reader.push(chunk);
      switch (progress.type) {
        case "incomplete":
          return;
        case "foreign":
          this.#fail(this.#refused(address, progress.problem));
          return;
        case "complete": {
          const response = decodeHandshakeResponse(progress.body);
          const problem =
            response === null ? "its response is too short" : validateResponse(response, identity, this.#peer.id);
          if (problem !== null) {
            this.#onRefused(address, response, problem);
            return;
          }
          deadline.cancel();
          onBytes = this.#open(address, connection);
          if (progress.rest.length > 0) onBytes(progress.rest);
          this.#reportUp(connection);
        }
      }
    };
    connection.onData((chunk) => {
      if (this.#connection() === connection) onBytes(chunk);
    });
    connection.onDrain(() => {
      if (this.#state.type === "up" && this.#state.connection === connection) this.#state.queuedBytes = 0;
    });
    connection.onClose((cause) => {
      if (this.#connection() !== connection) return;
      const detail = cause === null ? "the peer closed the connection" : cause.message;
      this.#fail(this.#lost(detail, cause ?? undefined));
    });
    this.#sentDialBack = this.#peer.isDialBack;
    this.#sentBootstrapId = this.#context.bootstrapId;
    const hello = encodeHello(
      {
        oldestVersion: PROTOCOL_VERSION.oldest,
        newestVersion: PROTOCOL_VERSION.newest,
        clusterId: identity.clusterId,
        from: identity.memberId,
        to: this.#peer.id,
        nonce: identity.nonce,
        isDialBack: this.#peer.isDialBack,
        addresses: advertised,
        bootstrapId: this.#sentBootstrapId,
      },
      checksum,
    );
    connection.write([hello]);
  }

  #onRefused(address: Address, response: HandshakeResponse | null, problem: string): void {
    const { id } = this.#peer;
    const removed = response !== null && reportsRemoval(response, this.#context.identity, id);
    this.#fail(this.#refused(address, problem));
    if (removed) this.#events.removed(id);
    if (response !== null && reportsConflict(response, this.#context.identity)) this.#events.conflict();
  }

  /** Enters the "up" state. Returns the handler for further incoming data, which must consist of pongs. */
  #open(address: Address, connection: Connection): (chunk: Uint8Array) => void {
    const { checksum } = this.#context;
    const state: UpState = {
      type: "up",
      address,
      connection,
      sequence: 0,
      pieces: [],
      pendingFrames: 0,
      pendingBytes: 0,
      queuedBytes: 0,
      sent: true,
      received: true,
      silentIntervals: 0,
      incoming: new FrameProgress(),
    };
    this.#state = state;
    let unexpectedKind: number | null = null;
    // A pong has no payload, so the frame size limit is minimal.
    const reader = new FrameReader(1, checksum, (kind) => {
      if (kind !== PONG) unexpectedKind = kind;
    });
    return (chunk) => {
      state.received = true;
      state.incoming.recordPong(this.#context.clock.now());
      let problem = reader.push(chunk);
      if (unexpectedKind !== null) problem ??= `a frame of kind ${unexpectedKind} on a send-only connection`;
      if (problem !== null) this.#fail(this.#lost(`the peer sent ${problem}`));
    };
  }

  #reportUp(connection: Connection): void {
    // Bytes that followed the handshake response may already have failed the link.
    if (this.#connection() !== connection) return;
    this.#lastError = null;
    this.#loggedReasons.clear();
    this.#context.logger.info(
      { peer: idText(this.#peer.id), remote: connection.remote },
      `link to member ${idText(this.#peer.id)} is up`,
    );
    this.announceBootstrapId();
    this.#events.up(this.#peer.id);
  }

  #fail(reason: QuorateError): void {
    this.#leaveState(reason);
    const { limits, random, logger } = this.#context;
    // Exponential backoff with jitter: 0 to 100% of the backoff for the first retry, and 50 to 100% for later ones.
    const backoffMs = Math.min(limits.maxRetryMs, limits.minRetryMs * 2 ** Math.min(this.#failures, 30));
    const jitter = random.uint32() / 2 ** 32;
    this.#state = this.#waiting(this.#failures === 0 ? backoffMs * jitter : (backoffMs * (1 + jitter)) / 2);
    this.#failures++;
    const isNewReason = !this.#loggedReasons.has(reason.message);
    if (this.#loggedReasons.size >= MAX_LOGGED_REASONS) this.#loggedReasons.clear();
    this.#loggedReasons.add(reason.message);
    this.#lastError = reason.message;
    // Warn only once per reason, so that a peer that stays down does not flood the log.
    logger[isNewReason ? "warn" : "debug"]({ peer: idText(this.#peer.id), code: reason.code }, reason.message);
    this.#events.lost(this.#peer.id, reason);
  }

  /** Releases the timer and connection of the current state. */
  #leaveState(reason?: Error): void {
    const state = this.#state;
    switch (state.type) {
      case "waiting":
        state.retry.cancel();
        return;
      case "handshake":
        state.deadline.cancel();
        state.connection.destroy(reason);
        return;
      case "up":
        this.#droppedFrames += state.pendingFrames;
        state.pieces = [];
        state.connection.destroy(reason);
        return;
      case "connecting":
      case "closed":
    }
  }

  #connection(): Connection | null {
    const state = this.#state;
    return state.type === "handshake" || state.type === "up" ? state.connection : null;
  }

  #unreachable(detail: string, cause?: unknown): QuorateError {
    return this.#error("PEER_UNREACHABLE", GrpcStatus.unavailable, `member ${idText(this.#peer.id)}: ${detail}`, cause);
  }

  #refused(address: Address, detail: string): QuorateError {
    const target = addressText(address);
    const message = `member ${idText(this.#peer.id)}: no link with ${target}: ${detail}`;
    return this.#error("PEER_REFUSED", GrpcStatus.failedPrecondition, message);
  }

  #lost(detail: string, cause?: unknown): QuorateError {
    const message = `member ${idText(this.#peer.id)}: link lost: ${detail}`;
    return this.#error("PEER_LOST", GrpcStatus.unavailable, message, cause);
  }

  #error(code: string, status: GrpcStatus, message: string, cause?: unknown): QuorateError {
    return new QuorateError(code, status, message, cause === undefined ? {} : { cause });
  }
}
