/**
 * A connection that a peer dialled. After responding to the hello, this side receives frames and sends only pongs.
 *
 *     handshake -> up -> closed
 *         |_____________/
 *         |_ refused __/
 *
 * A refused connection stays open until the peer has read the reason and closed it, or the handshake timeout expires.
 */
import type { Connection, GroupId, MemberId, Scheduled } from "../../environment.ts";
import { encodeClusterDescription, isClusterQuery } from "./cluster-query.ts";
import type { TransportContext } from "./context.ts";
import { FRAME_HEADER_BYTES, FrameReader, frameHeader, PING, PONG } from "./frame.ts";
import { LARGE_FRAME_BYTES, RECEIPT } from "./frame-progress.ts";
import {
  bootstrapConflict,
  decodeBootstrapId,
  decodeHello,
  encodeHandshakeResponse,
  HandshakeCode,
  HandshakeReader,
  type HandshakeResponse,
  type Hello,
  idText,
  refusal,
} from "./handshake.ts";
import type { FrameKind } from "./transport.ts";

/** No more pongs are sent while more than this many bytes are buffered, because the peer is not reading them. */
const MAX_BUFFERED_PONG_BYTES = 64 * FRAME_HEADER_BYTES;

type InboundState =
  | { readonly type: "handshake"; readonly deadline: Scheduled }
  | { readonly type: "refused"; readonly deadline: Scheduled }
  | UpState
  | { readonly type: "closed" };

interface UpState {
  readonly type: "up";
  readonly peer: MemberId;
  readonly reader: FrameReader;
  /** Sequence number of the next frame that we send. */
  sequence: number;
  /** Whether any data arrived during the current ping interval. */
  received: boolean;
  silentIntervals: number;
}

/** The callbacks through which a connection queries and notifies the acceptor. */
export interface InboundEvents {
  /** Decides whether to accept the peer that sent `hello` from the address `remote`. */
  authorize(hello: Hello, remote: string): HandshakeResponse;
  /** Returns the cluster description that is sent in response to a cluster query from a non-member. */
  describe(): Uint8Array;
  /** Called when the handshake has succeeded, before any frame is delivered. */
  up(inbound: Inbound, hello: Hello): void;
  frame(peer: MemberId, group: GroupId, kind: FrameKind, payload: Uint8Array): void;
  /** Called when a part of the large frame `sequence` has arrived. Returns true if a receipt was sent. */
  framePart(peer: MemberId, sequence: number, receivedBytes: number): boolean;
  /** Called when the peer reports that it is receiving a large frame. */
  receipt(peer: MemberId): void;
  /** Called when the connection ends in any state, unless it was ended by `close`. */
  closed(inbound: Inbound): void;
}

export class Inbound {
  readonly #context: TransportContext;
  readonly #events: InboundEvents;
  readonly #connection: Connection;
  #state: InboundState;
  #peerBootstrapId = 0n;

  constructor(context: TransportContext, events: InboundEvents, connection: Connection) {
    this.#context = context;
    this.#events = events;
    this.#connection = connection;
    this.#state = { type: "handshake", deadline: this.#deadline("the handshake timed out") };
    const reader = new HandshakeReader(context.checksum);
    connection.onData((chunk) => {
      const state = this.#state;
      if (state.type === "handshake") this.#onHandshakeData(state.deadline, reader, chunk);
      else if (state.type === "up") this.#onFrames(state, chunk);
    });
    connection.onBorrowedData?.((chunk) => {
      const state = this.#state;
      if (state.type === "up") this.#onFrames(state, chunk, true);
      return state.type === "up";
    });
    connection.onClose((reason) => this.#end(reason?.message ?? "the peer closed it"));
  }

  /** The peer's member ID while the connection is up, otherwise null. */
  get peer(): MemberId | null {
    return this.#state.type === "up" ? this.#state.peer : null;
  }

  /** Whether data arrived from the peer in the current or the previous ping interval. */
  get isAlive(): boolean {
    return this.#state.type === "up" && (this.#state.received || this.#state.silentIntervals === 0);
  }

  /** Closes the connection without emitting `closed`. No further frames are delivered. */
  close(reason: string): void {
    const state = this.#state;
    if (state.type === "closed") return;
    if (state.type === "up") state.reader.stop();
    else state.deadline.cancel();
    this.#state = { type: "closed" };
    this.#connection.destroy(new Error(reason));
  }

  /** Ends the connection if the peer's bootstrap ID conflicts with this member's. */
  checkBootstrapId(): void {
    const conflict = bootstrapConflict(this.#peerBootstrapId, this.#context.bootstrapId);
    if (conflict !== null) this.#end(conflict);
  }

  /**
   * Must be called once per ping interval. Sends a pong if data arrived, and closes the connection after too many
   * silent intervals.
   */
  tick(): void {
    const state = this.#state;
    if (state.type !== "up") return;
    const { limits } = this.#context;
    if (!state.received) {
      state.silentIntervals++;
      if (state.silentIntervals >= limits.maxMissedPings) {
        this.#end(`no data received for ${state.silentIntervals * limits.pingIntervalMs} ms`);
      }
      return;
    }
    state.received = false;
    state.silentIntervals = 0;
    this.#sendPong();
  }

  #sendPong(): void {
    const state = this.#state;
    if (state.type !== "up") return;
    const { checksum } = this.#context;
    if (this.#connection.write([]) > MAX_BUFFERED_PONG_BYTES) return;
    this.#connection.write([frameHeader(PONG, 0, state.sequence, [], 0, checksum)]);
    state.sequence = (state.sequence + 1) >>> 0;
  }

  /** Responds to a cluster query. The querying side closes the connection after reading the response. */
  #sendDescription(): void {
    const { checksum, identity } = this.#context;
    this.#state = { type: "refused", deadline: this.#deadline("its cluster information request is complete") };
    const response = refusal(identity, HandshakeCode.clusterInfo, "");
    this.#connection.write([
      encodeHandshakeResponse(response, checksum),
      encodeClusterDescription(this.#events.describe(), checksum),
    ]);
  }

  #onHandshakeData(deadline: Scheduled, reader: HandshakeReader, chunk: Uint8Array): void {
    const progress = reader.push(chunk);
    switch (progress.type) {
      case "incomplete":
        return;
      case "foreign":
        this.#end(progress.problem);
        return;
      case "complete": {
        const hello = decodeHello(progress.body);
        if (hello === null) {
          this.#end("its handshake is too short");
          return;
        }
        this.#respond(deadline, hello, progress.rest);
      }
    }
  }

  #respond(handshakeDeadline: Scheduled, hello: Hello, rest: Uint8Array): void {
    const { checksum, limits } = this.#context;
    handshakeDeadline.cancel();
    if (isClusterQuery(hello)) return this.#sendDescription();
    const response = this.#events.authorize(hello, this.#connection.remote);
    const peer = hello.from;
    if (response.code !== HandshakeCode.accepted) {
      this.#state = { type: "refused", deadline: this.#deadline("it was rejected") };
      this.#connection.write([encodeHandshakeResponse(response, checksum)]);
      return;
    }
    this.#peerBootstrapId = hello.bootstrapId ?? 0n;
    const reader = new FrameReader(limits.maxFrameBytes, checksum, (kind, group, payload) => {
      if (kind !== PING) return this.#events.frame(peer, group, kind as FrameKind, payload);
      if (payload.length === RECEIPT.length) {
        this.#sendPong();
        return this.#events.receipt(peer);
      }
      this.#peerBootstrapId = decodeBootstrapId(payload) ?? this.#peerBootstrapId;
      this.checkBootstrapId();
    });
    const state: UpState = { type: "up", peer, reader, sequence: 0, received: true, silentIntervals: 0 };
    this.#state = state;
    this.#connection.write([encodeHandshakeResponse(response, checksum)]);
    this.#events.up(this, hello);
    if (rest.length > 0) this.#onFrames(state, rest);
  }

  #onFrames(state: UpState, chunk: Uint8Array, borrowed = false): void {
    state.received = true;
    const problem = state.reader.push(chunk, borrowed);
    if (problem !== null) this.#end(`it sent ${problem}`);
    if (state.reader.incompleteBytes < LARGE_FRAME_BYTES) return;
    // The peer's own receipts wait behind this frame, so it gets its pongs without them.
    if (this.#events.framePart(state.peer, state.reader.sequence, state.reader.receivedBytes)) this.#sendPong();
  }

  #deadline(reason: string): Scheduled {
    return this.#context.clock.after(this.#context.limits.handshakeTimeoutMs, () => this.#end(reason));
  }

  /** Logs the reason, closes the connection and emits `closed`. */
  #end(reason: string): void {
    const state = this.#state;
    if (state.type === "closed") return;
    const subject = state.type === "up" ? `member ${idText(state.peer)}` : "a connection";
    const level = state.type === "up" || state.type === "handshake" ? "info" : "debug";
    const { remote } = this.#connection;
    this.#context.logger[level]({ remote }, `${subject} from ${remote} disconnected: ${reason}`);
    this.close(reason);
    this.#events.closed(this);
  }
}
