/**
 * The client side of one HTTP/2 connection (RFC 9113). It handles each frame type.
 *
 *     handshake (awaiting the server's SETTINGS) ──▶ open ──▶ draining (accepted streams finish) ──▶ closed
 *
 * For each stream, the response arrives in order, and exactly one of `ended` and `failed` is called unless the client
 * cancels the stream. `mayHaveArrived` is false only if the server cannot process the request. A protocol violation by
 * the server fails the stream or the connection with a descriptive error. This class has no knowledge of gRPC or
 * timeouts.
 */
import type { Connection } from "../../../environment.ts";
import {
  ConnectionError,
  excessiveLoadError,
  mustHaveLength,
  mustHaveNoStream,
  mustHaveStream,
  protocolError,
  readPadLength,
  windowTooLarge,
  wrongLength,
} from "../http2/errors.ts";
import type { Flushable, FlushScheduler } from "../http2/flush-scheduler.ts";
import { FrameReader } from "../http2/frame-reader.ts";
import {
  DEFAULT_WINDOW,
  ErrorCode,
  errorName,
  Flag,
  FRAME_HEADER_BYTES,
  FrameType,
  frame,
  goAwayFrame,
  MAX_WINDOW_SIZE,
  PREFACE,
  resetStreamFrame,
  Setting,
  settingsFrame,
  uint31At,
  uint32At,
  windowUpdateFrame,
} from "../http2/frames.ts";
import { HeaderAssembler } from "../http2/header-assembly.ts";
import { HeaderReader } from "../http2/header-reader.ts";
import { Sender } from "../http2/sender.ts";
import { readSettings } from "../http2/settings.ts";
import type { Slab } from "../http2/slab.ts";
import { ClientStream, type ResponseConsumer, STREAM_WINDOW, type StreamFault } from "./client-stream.ts";
import { ClientStreams } from "./client-streams.ts";
import { RequestFraming } from "./request-framing.ts";
import { type ResponseHead, readResponseHead } from "./response-headers.ts";
import type { SlowTransfers } from "./slow-transfers.ts";

/**
 * The connection's receive window, in bytes. It is replenished as data arrives, so one size serves any number of
 * streams.
 */
const CONNECTION_WINDOW = 16 << 20;
/** Limits on one header block of a response. */
const BLOCK_LIMITS = { maxHeaderListBytes: 64 * 1024, maxContinuations: 16 } as const;
/** The maximum number of control frames, such as acknowledgements, queued for a server that is not reading. */
const MAX_QUEUED_CONTROL_FRAMES = 10_000;

/** State shared by all client connections of a process. */
export interface ClientConnectionContext {
  readonly slab: Slab;
  readonly flushScheduler: FlushScheduler;
}

/** The callbacks through which a connection reports its state. */
export interface ClientConnectionEvents {
  readonly transfers?: SlowTransfers;
  /** Called once, when the server's first SETTINGS frame shows that it speaks HTTP/2. */
  onReady(): void;
  /** Called whenever bytes arrive from the server. */
  onActivity(): void;
  /**
   * Called once, when the connection starts draining or closes, and so accepts no more streams. The streams are
   * notified afterwards.
   */
  onShutdown(reason: Error): void;
  /** Called once, as the last event, after the connection has closed and all streams have been notified. */
  onClosed(): void;
}

export class ClientConnection {
  readonly #connection: Connection;
  readonly #flushScheduler: FlushScheduler;
  readonly #events: ClientConnectionEvents;
  readonly #reader: FrameReader;
  readonly #assembly: HeaderAssembler;
  readonly #headers: HeaderReader<ResponseHead>;
  readonly #framing = new RequestFraming();
  readonly #sender: Sender<ClientStream>;
  readonly #streams: ClientStreams;
  #state: "handshake" | "open" | "draining" | "closed" = "handshake";
  /** The reason why the connection is draining or closed. */
  #reason: Error | null = null;
  /** The initial send window of new streams. */
  #sendWindow = DEFAULT_WINDOW;
  /** The remaining connection-level receive window, in bytes. */
  #receiveWindow = CONNECTION_WINDOW;
  #isReading = false;
  /** The receiver of the last DATA frame, if that ended in the middle of a message. */
  #receiving: ResponseConsumer | null = null;
  #isFlushScheduled = false;
  #isControlFlushScheduled = false;

  /**
   * Queues the connection preface immediately.
   * @param nextId the ID of the first stream, which must be odd
   */
  constructor(connection: Connection, context: ClientConnectionContext, events: ClientConnectionEvents, nextId = 1) {
    this.#connection = connection;
    this.#flushScheduler = context.flushScheduler;
    this.#events = events;
    this.#streams = new ClientStreams(nextId);
    this.#reader = new FrameReader(this, "");
    this.#assembly = new HeaderAssembler(BLOCK_LIMITS, this);
    const { maxHeaderListBytes } = BLOCK_LIMITS;
    this.#headers = new HeaderReader(maxHeaderListBytes, (fields) => readResponseHead(fields, maxHeaderListBytes));
    this.#sender = new Sender(connection, context.slab, this.#framing);
    connection.onData((chunk) => this.#onData(chunk));
    connection.onDrain(() => {
      this.#sender.unblock();
      if (this.#sender.hasWork) this.flush();
    });
    connection.onClose((error) => this.#end(this.#connectionLostError(error)));
    this.#sendControl(new TextEncoder().encode(PREFACE));
    const settings = [
      [Setting.enablePush, 0],
      [Setting.initialWindowSize, STREAM_WINDOW],
      [Setting.maxHeaderListSize, maxHeaderListBytes],
    ] as const;
    this.#sendControl(settingsFrame(settings));
    this.#sendControl(windowUpdateFrame(0, CONNECTION_WINDOW - DEFAULT_WINDOW));
    this.#scheduleFlush();
  }

  /** The server's address, for error messages. */
  get remote(): string {
    return this.#connection.remote;
  }

  /** The reason why the connection accepts no more streams, or null if it still does. */
  get reason(): Error | null {
    return this.#reason;
  }

  /**
   * Opens a stream as soon as the server's concurrency limit allows. Call it only while `reason` is null.
   * @param request the only request message, or null for a streaming request
   */
  open(block: Uint8Array, request: Uint8Array | null, consumer: ResponseConsumer): ClientStream {
    const stream = new ClientStream(this, block, request, consumer);
    this.#streams.enqueue(stream);
    this.#admit();
    return stream;
  }

  /** Sends a PING to check that the server is alive. */
  ping(): void {
    this.#sendControl(frame(FrameType.ping, Flag.none, 0, new Uint8Array(8)));
  }

  /**
   * Stops accepting streams and fails those that the server will not process. Closes the connection once the streams
   * that the server accepted have ended.
   */
  drain(reason: Error): void {
    if (this.#state === "draining" || this.#state === "closed") return;
    this.#state = "draining";
    this.#reason = reason;
    const refused = this.#streams.removeRefused();
    this.#events.onShutdown(reason);
    this.#failRefused(refused, reason);
  }

  /** Closes the connection immediately and fails all its streams. */
  close(reason: Error): void {
    this.#end(reason);
  }

  /** Writes as many queued frames as flow control allows. */
  flush(): void {
    this.#isFlushScheduled = false;
    if (this.#state === "closed") return;
    this.#sender.pump();
    // If no stream IDs are left, refuse the streams that are still waiting for one, so that they can be retried on
    // another connection. The streams that have an ID were written above.
    if (this.#streams.areIdsExhausted) this.drain(new Error("the connection ran out of stream IDs"));
    if (!this.#sender.hasWork) return;
    this.#isFlushScheduled = true;
    this.#flushScheduler.postpone(this);
  }

  #onData(chunk: Uint8Array): void {
    if (this.#state === "closed") return;
    this.#events.onActivity();
    this.#isReading = true;
    try {
      this.#reader.feed(chunk);
    } catch (error) {
      this.#fail(error);
    }
    this.#isReading = false;
    this.#events.transfers?.chunkRead(this.#reader.isInFrame || this.#receiving?.isInMessage === true);
    if (this.#sender.hasStreams) this.flush();
  }

  /**
   * Schedules a flush after the current event, so that its requests share one write. While frames are being read,
   * `#onData` flushes instead.
   */
  #scheduleFlush(): void {
    if (this.#isReading || this.#isFlushScheduled) return;
    this.#isFlushScheduled = true;
    this.#flushScheduler.add(this);
  }

  /**
   * Queues a control frame, which is sent with the next request or at the end of the event-loop iteration. Control
   * frames are not urgent, and the event that causes one often causes a request too, so the delay saves a system call.
   */
  #sendControl(bytes: Uint8Array): void {
    this.#sender.queueControl(bytes);
    if (this.#isControlFlushScheduled || this.#isFlushScheduled) return;
    this.#isControlFlushScheduled = true;
    this.#flushScheduler.postpone(this.#controlFlush);
  }

  readonly #controlFlush: Flushable = {
    flush: () => {
      this.#isControlFlushScheduled = false;
      if (this.#sender.hasWork) this.flush();
    },
  };

  /** Handles one complete frame from the `FrameReader`. */
  frame(bytes: Uint8Array, at: number, length: number): void {
    if (this.#state === "closed") return;
    const type = bytes[at + 3] ?? 0;
    const flags = bytes[at + 4] ?? 0;
    const id = uint31At(bytes, at + 5);
    const from = at + FRAME_HEADER_BYTES;
    const to = from + length;
    const { openStream } = this.#assembly;
    if (openStream !== 0 && (type !== FrameType.continuation || id !== openStream)) {
      throw protocolError("expected CONTINUATION for an unfinished header block");
    }
    if (this.#state === "handshake" && (type !== FrameType.settings || (flags & Flag.ack) !== 0)) {
      throw protocolError("the first frame must be SETTINGS");
    }
    switch (type) {
      case FrameType.data:
        return this.#onDataFrame(bytes, from, to, flags, id);
      case FrameType.headers:
        return this.#assembly.headers(bytes, from, to, flags, id);
      case FrameType.priority:
        mustHaveStream(id, "PRIORITY");
        return mustHaveLength(length, 5, "PRIORITY");
      case FrameType.resetStream:
        mustHaveStream(id, "RST_STREAM");
        mustHaveLength(length, 4, "RST_STREAM");
        return this.#onResetStream(id, uint32At(bytes, from));
      case FrameType.settings:
        mustHaveNoStream(id, "SETTINGS");
        return this.#onSettings(bytes, from, to, flags);
      case FrameType.pushPromise:
        throw protocolError("received PUSH_PROMISE although server push is disabled");
      case FrameType.ping:
        mustHaveNoStream(id, "PING");
        mustHaveLength(length, 8, "PING");
        if ((flags & Flag.ack) === 0) this.#sendAck(frame(FrameType.ping, Flag.ack, 0, bytes.subarray(from, to)));
        return;
      case FrameType.goAway:
        mustHaveNoStream(id, "GOAWAY");
        if (length < 8) throw wrongLength("GOAWAY", length, "at least 8");
        return this.#onGoAway(uint31At(bytes, from), uint32At(bytes, from + 4), bytes.subarray(from + 8, to));
      case FrameType.windowUpdate:
        mustHaveLength(length, 4, "WINDOW_UPDATE");
        return this.#onWindowUpdate(id, uint31At(bytes, from));
      case FrameType.continuation:
        return this.#assembly.continuation(bytes, from, to, flags);
      default:
        // Unknown frames are ignored (RFC 9113 §4.1).
        return;
    }
  }

  #onDataFrame(bytes: Uint8Array, start: number, end: number, flags: number, id: number): void {
    mustHaveStream(id, "DATA");
    // The window is replenished once half of it is used. A frame is far smaller than the other half, so the window
    // never runs out.
    this.#receiveWindow -= end - start;
    if (this.#receiveWindow < CONNECTION_WINDOW / 2) {
      this.#sendControl(windowUpdateFrame(0, CONNECTION_WINDOW - this.#receiveWindow));
      this.#receiveWindow = CONNECTION_WINDOW;
    }
    const isPadded = (flags & Flag.padded) !== 0;
    const from = isPadded ? start + 1 : start;
    const to = isPadded ? end - readPadLength(bytes, start, end) : end;
    const stream = this.#streams.find(id, "DATA");
    if (stream === null) return;
    if (!stream.hasHead)
      return this.#failMalformed(stream, ErrorCode.protocolError, "received DATA before the headers");
    stream.receiveWindow -= end - start;
    if (stream.receiveWindow < 0) {
      return this.#failMalformed(stream, ErrorCode.flowControlError, "DATA exceeds the flow-control window");
    }
    if (to > from) stream.consumer.received(bytes, from, to);
    this.#receiving = stream.consumer.isInMessage === true ? stream.consumer : null;
    if (stream.isClosed) return;
    if ((flags & Flag.endStream) !== 0) this.#finish(stream, null);
    else stream.replenish();
  }

  /** Handles a complete header block from the `HeaderAssembler`. */
  headerBlock(bytes: Uint8Array, from: number, to: number, id: number, endStream: boolean): void {
    // Decode the block even if its stream is closed, to keep the HPACK dynamic tables of both endpoints in sync.
    const head = this.#headers.read(bytes, from, to);
    const stream = this.#streams.find(id, "HEADERS");
    if (stream === null) return;
    const { httpStatus, malformed } = head;
    if (malformed !== null) return this.#failMalformed(stream, ErrorCode.protocolError, malformed);
    if (stream.hasHead) {
      if (httpStatus !== null) return this.#failMalformed(stream, ErrorCode.protocolError, "received a second :status");
      if (endStream) return this.#finish(stream, head);
      return this.#failMalformed(stream, ErrorCode.protocolError, "received trailers without END_STREAM");
    }
    if (httpStatus === null) return this.#failMalformed(stream, ErrorCode.protocolError, ":status is missing");
    if (httpStatus < 200) {
      // Informational (1xx) responses are ignored (RFC 9113 §8.1).
      if (endStream) this.#failMalformed(stream, ErrorCode.protocolError, `it ends with :status ${httpStatus}`);
      return;
    }
    stream.hasHead = true;
    if (endStream) this.#finish(stream, head);
    else stream.consumer.head(head);
  }

  #onResetStream(id: number, code: number): void {
    const stream = this.#streams.peek(id, "RST_STREAM");
    if (stream === null) return;
    const text = `the server ended the call with ${errorName(code)}`;
    // REFUSED_STREAM guarantees that the request was not processed (RFC 9113 §8.7), unless response headers have
    // already contradicted that.
    const isRefused = code === ErrorCode.refusedStream && !stream.hasHead;
    const mayHaveArrived = stream.mayHaveArrived && !isRefused;
    this.#close(stream, false);
    stream.consumer.failed({ type: "reset", text, code, mayHaveArrived });
  }

  #onSettings(bytes: Uint8Array, from: number, to: number, flags: number): void {
    if ((flags & Flag.ack) !== 0) return mustHaveLength(to - from, 0, "the acknowledgement of SETTINGS");
    const { table, window, maxFrame, maxStreams, push } = readSettings(bytes, from, to);
    if (push === true) throw protocolError("a server must not set SETTINGS_ENABLE_PUSH to 1");
    if (table !== null) this.#framing.blocks.setPeerTableSize(table);
    if (maxFrame !== null) this.#sender.maxFrame = maxFrame;
    if (maxStreams !== null) this.#streams.maxConcurrent = maxStreams;
    if (window !== null) this.#resizeWindows(window);
    this.#sendAck(frame(FrameType.settings, Flag.ack, 0, new Uint8Array(0)));
    if (this.#state === "handshake") {
      this.#state = "open";
      this.#events.onReady();
    }
    this.#admit();
  }

  /** Applies a new initial window size, also to open streams, whose windows may become negative (RFC 9113 §6.9.2). */
  #resizeWindows(size: number): void {
    const difference = size - this.#sendWindow;
    this.#sendWindow = size;
    if (difference === 0) return;
    for (const stream of this.#streams.all()) {
      stream.sendWindow += difference;
      if (stream.sendWindow > MAX_WINDOW_SIZE) throw windowTooLarge(`stream ${stream.id}`);
      if (difference > 0) this.#resumeSending(stream);
    }
  }

  #onWindowUpdate(id: number, increment: number): void {
    if (this.#streams.size > 0) this.#events.transfers?.windowUpdated(increment);
    if (id === 0) {
      if (increment === 0) throw protocolError("WINDOW_UPDATE with an increment of 0");
      if (this.#sender.window + increment > MAX_WINDOW_SIZE) throw windowTooLarge("the connection");
      return this.#sender.increaseWindow(increment);
    }
    const stream = this.#streams.peek(id, "WINDOW_UPDATE");
    if (stream === null) return;
    if (increment === 0)
      return this.#failMalformed(stream, ErrorCode.protocolError, "WINDOW_UPDATE with an increment of 0");
    if (stream.sendWindow + increment > MAX_WINDOW_SIZE) {
      return this.#failMalformed(stream, ErrorCode.flowControlError, `its window grew beyond ${MAX_WINDOW_SIZE} bytes`);
    }
    stream.sendWindow += increment;
    this.#resumeSending(stream);
  }

  #resumeSending(stream: ClientStream): void {
    if (stream.sendWindow > 0 && stream.message !== null) this.#sender.schedule(stream);
  }

  #onGoAway(last: number, code: number, debug: Uint8Array): void {
    const debugText = new TextDecoder().decode(debug);
    const detail = code === ErrorCode.noError ? "" : `: ${errorName(code)}${debugText === "" ? "" : ` ${debugText}`}`;
    this.#streams.setLastAcceptedId(last);
    const reason = new Error(`the server is closing the connection${detail}`);
    if (this.#state === "open") this.drain(reason);
    else this.#failRefused(this.#streams.removeRefused(), reason);
  }

  #failRefused(refused: readonly ClientStream[], reason: Error): void {
    const fault: StreamFault = { type: "lost", text: reason.message, code: 0, mayHaveArrived: false };
    for (const stream of refused) stream.consumer.failed(fault);
    this.#closeIfDrained();
  }

  /** Starts waiting streams, up to the server's concurrency limit. */
  #admit(): void {
    if (this.#state !== "open") return;
    for (let stream = this.#streams.admit(); stream !== null; stream = this.#streams.admit()) {
      stream.sendWindow = this.#sendWindow;
      this.#sender.schedule(stream);
      this.#scheduleFlush();
    }
  }

  /**
   * Schedules a stream that has data to send, unless it is still waiting for a stream slot. This method, `grant` and
   * `cancel` implement `ClientStreamHost`.
   */
  queued(stream: ClientStream): void {
    if (!stream.isAdmitted) return;
    this.#sender.schedule(stream);
    this.#scheduleFlush();
  }

  grant(stream: ClientStream, bytes: number): void {
    stream.receiveWindow += bytes;
    this.#sendControl(windowUpdateFrame(stream.id, bytes));
  }

  cancel(stream: ClientStream): void {
    if (stream.headersSent) this.#sendControl(resetStreamFrame(stream.id, ErrorCode.cancel));
    this.#close(stream, true);
  }

  /** Closes a stream whose response is complete. */
  #finish(stream: ClientStream, last: ResponseHead | null): void {
    // The rest of the request is no longer needed. Reset the stream, so that the server does not wait for it.
    if (!stream.localEnded) this.#sendControl(resetStreamFrame(stream.id, ErrorCode.noError));
    this.#close(stream, false);
    this.#events.transfers?.responseEnded();
    stream.consumer.ended(last);
  }

  /** Resets and fails one stream after a stream error by the server (RFC 9113 §5.4.2). */
  #failMalformed(stream: ClientStream, code: ErrorCode, detail: string): void {
    this.#sendControl(resetStreamFrame(stream.id, code));
    const { mayHaveArrived } = stream;
    this.#close(stream, true);
    stream.consumer.failed({ type: "malformed", text: `malformed response: ${detail}`, code: 0, mayHaveArrived });
  }

  #close(stream: ClientStream, isResetByUs: boolean): void {
    stream.close();
    if (!stream.isAdmitted) return;
    this.#streams.remove(stream.id, isResetByUs);
    this.#admit();
    this.#closeIfDrained();
  }

  #closeIfDrained(): void {
    if (this.#state === "draining" && this.#streams.size === 0) this.#end(this.#reason ?? new Error("closed"));
  }

  /** Queues an acknowledgement. The server controls how many are needed, so the queue is bounded. */
  #sendAck(bytes: Uint8Array): void {
    if (this.#sender.queuedControlFrames > MAX_QUEUED_CONTROL_FRAMES)
      throw excessiveLoadError("the peer keeps sending frames without reading the replies");
    this.#sendControl(bytes);
  }

  #connectionLostError(error: Error | null): Error {
    const description =
      this.#state === "handshake" ? "the connection was closed unexpectedly" : "the connection was lost";
    return new Error(
      error === null ? description : `${description}: ${error.message}`,
      error === null ? {} : { cause: error },
    );
  }

  /** Sends GOAWAY and closes the connection after a connection error (RFC 9113 §5.4.1) or an internal error. */
  #fail(error: unknown): void {
    const isPeerError = error instanceof ConnectionError;
    const text = isPeerError ? error.message : `internal error: ${String(error)}`;
    this.#sender.queueControl(goAwayFrame(0, isPeerError ? error.code : ErrorCode.internalError, text));
    this.#sender.pump();
    // If the handshake failed, the bytes were probably not HTTP/2 frames, so the detailed error would be misleading.
    if (this.#state === "handshake")
      return this.#end(new Error("the endpoint does not speak HTTP/2", { cause: error }));
    this.#end(new Error(isPeerError ? `HTTP/2 protocol error from the server: ${text}` : text, { cause: error }));
  }

  #end(reason: Error): void {
    if (this.#state === "closed") return;
    const wasDraining = this.#state === "draining";
    this.#state = "closed";
    this.#reason ??= reason;
    this.#connection.destroy();
    if (!wasDraining) this.#events.onShutdown(reason);
    for (const stream of this.#streams.takeAll()) {
      // The failure handler of an earlier stream may have cancelled this one.
      if (stream.isClosed) continue;
      const { mayHaveArrived } = stream;
      stream.close();
      stream.consumer.failed({ type: "lost", text: reason.message, code: 0, mayHaveArrived });
    }
    this.#events.onClosed();
  }
}
