/**
 * A connection that a peer dialled: we greet back, then only receive, but for signs of life.
 *
 *     greeting -> up -> closed
 *         |____________/
 *         |_ refused _/           a refused one stays until the peer has read why and closes, or time is up
 */
import type { Connection, GroupId, MemberId, Scheduled } from "../../environment.ts";
import { encodeClusterDescription, isClusterQuery } from "./cluster-query.ts";
import type { TransportContext } from "./context.ts";
import { FRAME_HEADER_BYTES, FrameReader, frameHeader, PING, PONG } from "./frame.ts";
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

/** Bytes of unread signs of life above which no more are sent: the peer does not read. */
const MAX_BUFFERED_PONG_BYTES = 64 * FRAME_HEADER_BYTES;

type InboundState =
  | { readonly type: "greeting"; readonly deadline: Scheduled }
  | { readonly type: "refused"; readonly deadline: Scheduled }
  | UpState
  | { readonly type: "closed" };

interface UpState {
  readonly type: "up";
  readonly peer: MemberId;
  readonly reader: FrameReader;
  /** Number of our next frame. */
  sequence: number;
  /** Of the current ping interval. */
  received: boolean;
  silentIntervals: number;
}

/** What the owner decides and is told. */
export interface InboundEvents {
  /** Whether this peer, who comes from `remote`, may come in. */
  authorize(hello: Hello, remote: string): HandshakeResponse;
  /** What somebody who is no member may know of the cluster. */
  describe(): Uint8Array;
  /** Who said this is in; frames follow. */
  up(inbound: Inbound, hello: Hello): void;
  frame(peer: MemberId, group: GroupId, kind: FrameKind, payload: Uint8Array): void;
  /** Whatever state it was in, this connection is over. Not told after `close`. */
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
    this.#state = { type: "greeting", deadline: this.#deadline("the handshake timed out") };
    const reader = new HandshakeReader(context.checksum);
    connection.onData((chunk) => {
      const state = this.#state;
      if (state.type === "greeting") this.#onHandshakeData(state.deadline, reader, chunk);
      else if (state.type === "up") this.#onFrames(state, chunk);
    });
    connection.onBorrowedData?.((chunk) => {
      const state = this.#state;
      if (state.type === "up") this.#onFrames(state, chunk, true);
      return state.type === "up";
    });
    connection.onClose((reason) => this.#end(reason?.message ?? "the peer closed it"));
  }

  /** The peer, once it is in. */
  get peer(): MemberId | null {
    return this.#state.type === "up" ? this.#state.peer : null;
  }

  /** Whether the peer gave a sign of life in this ping interval or the last one. */
  get isAlive(): boolean {
    return this.#state.type === "up" && (this.#state.received || this.#state.silentIntervals === 0);
  }

  /** Ends the connection; nothing that it still brings is delivered, and the owner is not told. */
  close(reason: string): void {
    const state = this.#state;
    if (state.type === "closed") return;
    if (state.type === "up") state.reader.stop();
    else state.deadline.cancel();
    this.#state = { type: "closed" };
    this.#connection.destroy(new Error(reason));
  }

  /** Ends the connection if the peer has turned out to belong to another cluster. */
  checkBootstrapId(): void {
    const conflict = bootstrapConflict(this.#peerBootstrapId, this.#context.bootstrapId);
    if (conflict !== null) this.#end(conflict);
  }

  /** Once each ping interval: answers signs of life, and counts how long there were none. */
  tick(): void {
    const state = this.#state;
    if (state.type !== "up") return;
    const { limits, checksum } = this.#context;
    if (!state.received) {
      state.silentIntervals++;
      if (state.silentIntervals >= limits.maxMissedPings) {
        this.#end(`no data received for ${state.silentIntervals * limits.pingIntervalMs} ms`);
      }
      return;
    }
    state.received = false;
    state.silentIntervals = 0;
    if (this.#connection.write([]) > MAX_BUFFERED_PONG_BYTES) return;
    this.#connection.write([frameHeader(PONG, 0, state.sequence, [], 0, checksum)]);
    state.sequence = (state.sequence + 1) >>> 0;
  }

  /** Tells what was asked; the other end closes when it has read it. */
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
  }

  #deadline(reason: string): Scheduled {
    return this.#context.clock.after(this.#context.limits.handshakeTimeoutMs, () => this.#end(reason));
  }

  /** The connection ends by itself or by the peer's fault. */
  #end(reason: string): void {
    const state = this.#state;
    if (state.type === "closed") return;
    const subject = state.type === "up" ? `member ${idText(state.peer)}` : "a connection";
    const level = state.type === "up" || state.type === "greeting" ? "info" : "debug";
    const { remote } = this.#connection;
    this.#context.logger[level]({ remote }, `${subject} from ${remote} disconnected: ${reason}`);
    this.close(reason);
    this.#events.closed(this);
  }
}
