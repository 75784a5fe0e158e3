/**
 * The server side of one HTTP/2 connection (RFC 9113). It handles each frame type.
 *
 * A stream's body is delivered to the service in order, and `closed` is called exactly once per stream. A client error
 * ends the stream or the connection as the RFC requires, and no client can use more memory or work than the limits
 * allow. This class has no knowledge of gRPC. See `lifetime.ts` for how a connection ends.
 */
import type { Clock, Connection } from "../../../environment.ts";
import type { CallPeer } from "../call.ts";
import { type FairQueue, Flow } from "../fair-queue.ts";
import type { Field } from "../hpack/field.ts";
import type { ReadScheduler } from "../read-scheduler.ts";
import { AbuseLimits } from "./abuse-limits.ts";
import { BdpProbe } from "./bdp-probe.ts";
import {
  ConnectionError,
  mustHaveLength,
  mustHaveNoStream,
  mustHaveStream,
  mustNotBeIdle,
  protocolError,
  readPadLength,
  windowTooLarge,
  wrongLength,
} from "./errors.ts";
import type { FlushScheduler } from "./flush-scheduler.ts";
import { FrameReader } from "./frame-reader.ts";
import {
  BULK_BYTES,
  DEFAULT_WINDOW,
  ErrorCode,
  Flag,
  FRAME_HEADER_BYTES,
  FrameType,
  frame,
  MAX_WINDOW_SIZE,
  resetStreamFrame,
  Setting,
  settingsFrame,
  uint31At,
  windowUpdateFrame,
} from "./frames.ts";
import { HeaderAssembler } from "./header-assembly.ts";
import { HeaderReader } from "./header-reader.ts";
import { Lifetime } from "./lifetime.ts";
import type { Limits } from "./limits.ts";
import { findTrailersError, type RequestHead } from "./request-headers.ts";
import { ResponseFraming } from "./response-framing.ts";
import { Sender } from "./sender.ts";
import { readSettings } from "./settings.ts";
import type { Slab } from "./slab.ts";
import { Stream, type StreamConsumer } from "./stream.ts";
import { Streams } from "./streams.ts";

/**
 * The connection's receive window, in bytes. It is replenished as data arrives, so one size serves any number of
 * streams.
 */
const CONNECTION_WINDOW = 8 << 20;
/** While large requests arrive, the window is also replenished this often, which shows the client their progress. */
const UPLOAD_PROGRESS_MS = 250;
/** A buffer increase below this size is not checked against the server-wide `Limits.maxTotalUnfinishedBytes`. */
const LARGE_REQUEST_BYTES = 16 * 1024;
const GUARANTEED_SHARE = 1 / 128;

/** The application layer that serves the streams. */
export interface StreamService<Head extends RequestHead> {
  /** The header block that starts every response that has messages. */
  readonly responseHeaders: Uint8Array;
  /**
   * Interprets a request's header fields. `fields` is null if the list exceeds the size limit. Not called for a cached
   * header block.
   */
  readHead(fields: readonly Field[] | null): Head;
  /** Returns the consumer that serves a newly opened stream. */
  open(stream: Stream, head: Head, peer: CallPeer): StreamConsumer;
}

/** State shared by all connections of one server. */
export interface ConnectionContext<Head extends RequestHead> {
  readonly clock: Clock;
  readonly limits: Limits;
  readonly service: StreamService<Head>;
  readonly slab: Slab;
  readonly flushScheduler: FlushScheduler;
  readonly fairQueue: FairQueue;
  readonly reads: ReadScheduler;
  readonly connections: ReadonlySet<Http2Connection<Head>>;
}

export class Http2Connection<Head extends RequestHead> {
  /** This connection's pending work in the fair queue. */
  readonly flow: Flow;
  readonly #peer: CallPeer;
  readonly #clock: Clock;
  readonly #limits: Limits;
  readonly #service: StreamService<Head>;
  readonly #flushScheduler: FlushScheduler;
  readonly #allConnections: ReadonlySet<Http2Connection<Head>>;
  readonly #reader: FrameReader;
  readonly #assembly: HeaderAssembler;
  readonly #headers: HeaderReader<Head>;
  readonly #framing: ResponseFraming;
  readonly #sender: Sender<Stream>;
  readonly #streams = new Streams<Stream>();
  readonly #lifetime: Lifetime;
  readonly #abuseLimits: AbuseLimits;
  readonly #probe: BdpProbe;
  /** The initial send window of new streams. */
  #streamWindow = DEFAULT_WINDOW;
  /** The remaining connection-level receive window, in bytes. */
  #receiveWindow = DEFAULT_WINDOW;
  #replenishedAt: number;
  /** The memory held by requests whose streams are still open. */
  #bufferedBytes = 0;
  /** The number of consecutive messages rejected because too much output was already queued. */
  #rejectedMessages = 0;
  #isReading = false;
  #isFlushScheduled = false;

  /** @param onClosed called once, after the connection has closed and all its streams have been notified */
  constructor(connection: Connection, peer: CallPeer, context: ConnectionContext<Head>, onClosed: () => void) {
    const { clock, limits, service } = context;
    this.#peer = peer;
    this.#clock = clock;
    this.#replenishedAt = clock.now();
    this.#limits = limits;
    this.#service = service;
    this.#flushScheduler = context.flushScheduler;
    this.#allConnections = context.connections;
    this.flow = new Flow(context.fairQueue, limits.maxResponsesAheadBytes);
    this.#reader = new FrameReader(this);
    this.#assembly = new HeaderAssembler(limits, this);
    this.#headers = new HeaderReader(limits.maxHeaderListBytes, (fields) => service.readHead(fields));
    this.#framing = new ResponseFraming(service.responseHeaders, (stream) => this.#onStreamSent(stream));
    this.#sender = new Sender(connection, context.slab, this.#framing);
    this.#abuseLimits = new AbuseLimits(clock, limits);
    this.#probe = new BdpProbe(clock, (bytes) => this.#sendControl(bytes));
    this.#lifetime = new Lifetime({
      clock,
      limits,
      streams: this.#streams,
      sendControl: (bytes) => this.#sendControl(bytes),
      flush: () => this.flush(),
      closeStreams: () => this.#closeStreams(),
      destroy: () => connection.destroy(),
    });
    context.reads.read(connection, (chunk) => this.#onData(chunk));
    connection.onDrain(() => {
      this.#sender.unblock();
      if (this.#sender.hasWork) this.flush();
    });
    connection.onClose(() => {
      this.#lifetime.onClosed();
      onClosed();
    });
    const settings = [
      [Setting.maxConcurrentStreams, limits.maxConcurrentStreams],
      [Setting.maxHeaderListSize, limits.maxHeaderListBytes],
    ] as const;
    this.#sendControl(settingsFrame(settings));
    this.#sendControl(windowUpdateFrame(0, CONNECTION_WINDOW - this.#receiveWindow));
    this.#receiveWindow = CONNECTION_WINDOW;
  }

  /** The number of open streams. */
  get openStreams(): number {
    return this.#streams.size;
  }

  /** Starts a graceful shutdown: open streams may finish before the connection closes. */
  drain(): void {
    this.#lifetime.drain();
  }

  /** Reports the last accepted stream to the client, and closes. */
  endDrain(): void {
    this.#lifetime.endDrain();
  }

  /** Closes the connection immediately. */
  destroy(): void {
    this.#lifetime.destroy();
  }

  /** Writes as many queued frames as flow control allows. */
  flush(): void {
    this.#isFlushScheduled = false;
    if (this.#lifetime.isClosed) return;
    this.#sender.pump();
    if (!this.#sender.hasWork) return;
    this.#isFlushScheduled = true;
    this.#flushScheduler.postpone(this);
  }

  #onData(chunk: Uint8Array): void {
    if (!this.#lifetime.acceptsFrames) return;
    this.#lifetime.recordActivity();
    this.#isReading = true;
    try {
      this.#reader.feed(chunk);
    } catch (error) {
      if (error instanceof ConnectionError) this.#lifetime.fail(error.code, error.message);
      else this.#lifetime.fail(ErrorCode.internalError, `internal error: ${String(error)}`);
    }
    this.#isReading = false;
    if (this.#sender.hasWork) this.flush();
  }

  /**
   * Schedules a flush after the current event, so that its responses share one write. While frames are being read,
   * `#onData` flushes instead.
   */
  #scheduleFlush(): void {
    if (this.#isReading || this.#isFlushScheduled) return;
    this.#isFlushScheduled = true;
    this.#flushScheduler.add(this);
  }

  /** Queues a control frame. Closes the connection if too many are waiting for the client to read. */
  #sendControl(bytes: Uint8Array): void {
    this.#sender.queueControl(bytes);
    if (this.#sender.queuedControlFrames > this.#limits.maxQueuedControlFrames) this.#lifetime.destroy();
    else this.#scheduleFlush();
  }

  /** Handles one complete frame from the `FrameReader`. */
  frame(bytes: Uint8Array, at: number, length: number): void {
    if (!this.#lifetime.acceptsFrames) return;
    const type = bytes[at + 3] ?? 0;
    const flags = bytes[at + 4] ?? 0;
    const id = uint31At(bytes, at + 5);
    const from = at + FRAME_HEADER_BYTES;
    const to = from + length;
    const { openStream } = this.#assembly;
    if (openStream !== 0 && (type !== FrameType.continuation || id !== openStream)) {
      throw protocolError("expected CONTINUATION for an unfinished header block");
    }
    if (!this.#lifetime.isHandshakeDone && (type !== FrameType.settings || (flags & Flag.ack) !== 0)) {
      throw protocolError("the first frame must be SETTINGS");
    }
    switch (type) {
      case FrameType.data:
        return this.#onDataFrame(bytes, from, to, flags, id);
      case FrameType.headers:
        return this.#assembly.headers(bytes, from, to, flags, id);
      case FrameType.priority:
        mustHaveStream(id, "PRIORITY");
        if (length !== 5) return this.#streamError(id, ErrorCode.frameSizeError);
        return this.#abuseLimits.recordIdleFrame();
      case FrameType.resetStream:
        mustHaveStream(id, "RST_STREAM");
        mustHaveLength(length, 4, "RST_STREAM");
        return this.#onResetStream(id);
      case FrameType.settings:
        mustHaveNoStream(id, "SETTINGS");
        return this.#onSettings(bytes, from, to, flags);
      case FrameType.pushPromise:
        throw protocolError("a client may not send PUSH_PROMISE");
      case FrameType.ping:
        mustHaveNoStream(id, "PING");
        mustHaveLength(length, 8, "PING");
        return this.#onPing(bytes, from, to, flags);
      case FrameType.goAway:
        mustHaveNoStream(id, "GOAWAY");
        if (length < 8) throw wrongLength("GOAWAY", length, "at least 8");
        this.#abuseLimits.recordIdleFrame();
        return this.#lifetime.onClientGoAway();
      case FrameType.windowUpdate:
        mustHaveLength(length, 4, "WINDOW_UPDATE");
        return this.#onWindowUpdate(id, uint31At(bytes, from));
      case FrameType.continuation:
        return this.#assembly.continuation(bytes, from, to, flags);
      default:
        // Unknown frames are ignored (RFC 9113 §4.1).
        return this.#abuseLimits.recordIdleFrame();
    }
  }

  #onDataFrame(bytes: Uint8Array, start: number, end: number, flags: number, id: number): void {
    mustHaveStream(id, "DATA");
    const length = end - start;
    // The window is replenished once half of it is used. A frame is far smaller than the other half, so the window
    // never runs out.
    this.#receiveWindow -= length;
    const isProgressDue = length >= BULK_BYTES && this.#clock.now() - this.#replenishedAt >= UPLOAD_PROGRESS_MS;
    if (isProgressDue || this.#receiveWindow < CONNECTION_WINDOW / 2) {
      this.#replenishedAt = this.#clock.now();
      this.#sendControl(windowUpdateFrame(0, CONNECTION_WINDOW - this.#receiveWindow));
      this.#receiveWindow = CONNECTION_WINDOW;
    }
    const isPadded = (flags & Flag.padded) !== 0;
    const from = isPadded ? start + 1 : start;
    const to = isPadded ? end - readPadLength(bytes, start, end) : end;
    const stream = this.#streams.get(id);
    if (stream === null) {
      mustNotBeIdle(id, this.#streams.lastId, "DATA");
      if (this.#streams.wasResetByUs(id)) return this.#abuseLimits.recordIdleFrame();
      return this.#streamError(id, ErrorCode.streamClosed);
    }
    if (stream.remoteEnded) return this.#streamError(id, ErrorCode.streamClosed);
    stream.receiveWindow -= length;
    if (stream.receiveWindow < 0) return this.#streamError(id, ErrorCode.flowControlError);
    const isLast = (flags & Flag.endStream) !== 0;
    if (stream.remainingBodyBytes >= 0) {
      stream.remainingBodyBytes -= to - from;
      if (stream.remainingBodyBytes < 0 || (isLast && stream.remainingBodyBytes > 0)) {
        return this.#streamError(id, ErrorCode.protocolError);
      }
    }
    if (isLast) stream.remoteEnded = true;
    if (to > from) stream.consumer?.received(bytes, from, to);
    else if (!isLast) this.#abuseLimits.recordIdleFrame();
    if (!isLast) stream.replenish();
    else if (!stream.isClosed) stream.consumer?.ended();
  }

  /** Handles a complete header block from the `HeaderAssembler`. */
  headerBlock(bytes: Uint8Array, from: number, to: number, id: number, endStream: boolean): void {
    const { lastId } = this.#streams;
    if (id <= lastId) return this.#onTrailers(bytes, from, to, id, endStream);
    if ((id & 1) === 0) throw protocolError(`a client may not open stream ${id}: client stream IDs must be odd`);
    this.#streams.lastId = id;
    // Decode the block even if the stream is rejected, to keep the HPACK dynamic tables of both endpoints in sync.
    const head = this.#headers.read(bytes, from, to);
    if (!this.#lifetime.acceptsStream(id)) return this.#streams.remove(id, true);
    if (head.malformed !== null) return this.#streamError(id, ErrorCode.protocolError);
    if (this.#streams.size >= this.#limits.maxConcurrentStreams) return this.#streamError(id, ErrorCode.refusedStream);
    if (endStream && head.contentLength > 0) return this.#streamError(id, ErrorCode.protocolError);
    const stream = new Stream(id, this, this.#streamWindow, head.contentLength);
    stream.remoteEnded = endStream;
    this.#streams.add(stream);
    const consumer = this.#service.open(stream, head, this.#peer);
    stream.consumer = consumer;
    consumer.opened();
    if (endStream && !stream.isClosed) consumer.ended();
  }

  /** Handles a header block for a stream ID that is not new. Only trailers, which end the request, are valid here. */
  #onTrailers(bytes: Uint8Array, from: number, to: number, id: number, endStream: boolean): void {
    const fields = this.#headers.fields(bytes, from, to);
    const stream = this.#streams.get(id);
    if (stream === null) {
      if (this.#streams.wasResetByUs(id)) return this.#abuseLimits.recordIdleFrame();
      const code = this.#streams.hasClosed(id) ? ErrorCode.streamClosed : ErrorCode.protocolError;
      throw new ConnectionError(code, `HEADERS for stream ${id}, which is closed`);
    }
    if (stream.remoteEnded) return this.#streamError(id, ErrorCode.streamClosed);
    if (!endStream || stream.remainingBodyBytes > 0 || (fields !== null && findTrailersError(fields) !== null)) {
      return this.#streamError(id, ErrorCode.protocolError);
    }
    stream.remoteEnded = true;
    stream.consumer?.ended();
  }

  #onResetStream(id: number): void {
    mustNotBeIdle(id, this.#streams.lastId, "RST_STREAM");
    const stream = this.#streams.get(id);
    if (stream === null) return this.#abuseLimits.recordLateReset();
    this.#close(stream, false);
    // A reset after a response message is not counted, because Go clients end streams that way, for example in every
    // `KeepAliveOnce` call of etcd's client.
    if (stream.sentMessages === 0) this.#abuseLimits.recordReset();
  }

  #onSettings(bytes: Uint8Array, from: number, to: number, flags: number): void {
    if ((flags & Flag.ack) !== 0) {
      mustHaveLength(to - from, 0, "the acknowledgement of SETTINGS");
      return this.#abuseLimits.recordIdleFrame();
    }
    this.#abuseLimits.recordSettings();
    this.#lifetime.onSettings();
    const { table, window, maxFrame } = readSettings(bytes, from, to);
    if (table !== null) this.#framing.blocks.setPeerTableSize(table);
    if (maxFrame !== null) this.#sender.maxFrame = maxFrame;
    if (window !== null) this.#resizeWindows(window);
    this.#sendControl(frame(FrameType.settings, Flag.ack, 0, new Uint8Array(0)));
  }

  /** Applies a new initial window size, also to open streams, whose windows may become negative (RFC 9113 §6.9.2). */
  #resizeWindows(size: number): void {
    const difference = size - this.#streamWindow;
    this.#streamWindow = size;
    if (difference === 0) return;
    for (const stream of this.#streams.all()) {
      stream.sendWindow += difference;
      if (stream.sendWindow > MAX_WINDOW_SIZE) throw windowTooLarge(`stream ${stream.id}`);
      if (difference > 0) this.#resumeSending(stream);
    }
  }

  #onPing(bytes: Uint8Array, from: number, to: number, flags: number): void {
    if ((flags & Flag.ack) !== 0) {
      this.#abuseLimits.recordIdleFrame();
      return this.#lifetime.onPingAck(bytes[from] ?? 0);
    }
    const payload = bytes.subarray(from, to);
    if (!this.#probe.delays(payload, this.#sender.queuedBytes))
      this.#sendControl(frame(FrameType.ping, Flag.ack, 0, payload));
    const { hasSentStreamFrames } = this.#sender;
    this.#sender.hasSentStreamFrames = false;
    this.#abuseLimits.recordPing(hasSentStreamFrames);
  }

  #onWindowUpdate(id: number, increment: number): void {
    if (id === 0) {
      if (increment === 0) throw protocolError("WINDOW_UPDATE with an increment of 0");
      if (this.#sender.window + increment > MAX_WINDOW_SIZE) throw windowTooLarge("the connection");
      return this.#sender.increaseWindow(increment);
    }
    const stream = this.#streams.get(id);
    if (stream === null) return mustNotBeIdle(id, this.#streams.lastId, "WINDOW_UPDATE");
    if (increment === 0) return this.#streamError(id, ErrorCode.protocolError);
    if (stream.sendWindow + increment > MAX_WINDOW_SIZE) return this.#streamError(id, ErrorCode.flowControlError);
    stream.sendWindow += increment;
    this.#resumeSending(stream);
  }

  #resumeSending(stream: Stream): void {
    if (stream.sendWindow > 0 && stream.message !== null) this.#sender.schedule(stream);
  }

  /** Called by a stream when it has queued more output. */
  queued(stream: Stream, bytes: number): void {
    this.#sender.queuedBytes += bytes;
    this.#sender.schedule(stream);
    if (bytes > 0) this.#probe.queued(bytes, this.#sender.queuedBytes);
    this.#scheduleFlush();
  }

  hasCapacity(bytes: number): boolean {
    if (this.#sender.queuedBytes - this.flow.unreadBytes + bytes <= this.#limits.maxUnreadBytes) {
      this.#rejectedMessages = 0;
      return true;
    }
    // Disconnect a client that keeps sending requests without reading the responses.
    this.#rejectedMessages += 1;
    if (this.#rejectedMessages > this.#limits.maxQueuedControlFrames) this.#lifetime.destroy();
    return false;
  }

  addBufferedBytes(bytes: number): boolean {
    this.#bufferedBytes += bytes;
    const { maxUnfinishedBytes, maxTotalUnfinishedBytes } = this.#limits;
    if (this.#bufferedBytes > maxUnfinishedBytes) return false;
    if (bytes < LARGE_REQUEST_BYTES || this.#bufferedBytes <= GUARANTEED_SHARE * maxTotalUnfinishedBytes) return true;
    let total = 0;
    for (const connection of this.#allConnections) total += connection.#bufferedBytes;
    return total <= maxTotalUnfinishedBytes;
  }

  grant(stream: Stream, bytes: number): void {
    stream.receiveWindow += bytes;
    this.#sendControl(windowUpdateFrame(stream.id, bytes));
  }

  reset(stream: Stream, code: ErrorCode): void {
    this.#sendControl(resetStreamFrame(stream.id, code));
    this.#close(stream, true);
  }

  /** Called when the last frame of a stream has been sent. */
  #onStreamSent(stream: Stream): void {
    if (stream.sentMessages > 0) this.#abuseLimits.recordCompletion();
    if (!stream.isClosed) this.#close(stream, !stream.remoteEnded);
  }

  /** Resets one stream after a stream error by the client (RFC 9113 §5.4.2). */
  #streamError(id: number, code: ErrorCode): void {
    this.#sendControl(resetStreamFrame(id, code));
    const stream = this.#streams.get(id);
    if (stream === null) this.#streams.remove(id, true);
    else this.#close(stream, true);
    this.#abuseLimits.recordReset();
  }

  #close(stream: Stream, isResetByUs: boolean): void {
    stream.close();
    this.#streams.remove(stream.id, isResetByUs);
    this.#sender.queuedBytes -= stream.queuedBytes;
    this.#bufferedBytes -= stream.bufferedBytes;
    if (stream.responseBytes > 0) this.flow.releaseUnreadBytes(stream.responseBytes);
    stream.consumer?.closed();
    if (this.#streams.size === 0) this.#lifetime.closeIfDrained();
  }

  #closeStreams(): void {
    this.#probe.cancel();
    for (const stream of this.#streams.all()) if (!stream.isClosed) this.#close(stream, true);
  }
}
