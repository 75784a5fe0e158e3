/**
 * The client's end of one HTTP/2 connection (RFC 9113): what each frame does.
 *
 *     greeting ──▶ open ──▶ leaving: streams that the server took finish ──▶ closed
 *
 * It promises to each stream: its answer comes in order, and one of `ended` and `failed` comes once, whatever happens,
 * unless we cancel it; and that `mayHaveArrived` is false only where the request cannot be acted on. A server that breaks
 * the rules loses its stream, or the connection, with the reason in words. It knows nothing of gRPC, nor of time.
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

/** Bytes that a server may have on their way on one connection. They are taken as they come, so it is one number for all. */
const CONNECTION_WINDOW = 16 << 20;
/** What one header block of an answer may cost us. */
const BLOCK_LIMITS = { maxHeaderListBytes: 64 * 1024, maxContinuations: 16 } as const;
/** Acknowledgements and the like that a server which does not read may have us keep. */
const MAX_QUEUED_CONTROL_FRAMES = 10_000;

/** What the connections of one program share. */
export interface ClientConnectionContext {
  readonly slab: Slab;
  readonly flushScheduler: FlushScheduler;
}

/** What a connection tells of itself. */
export interface ClientConnectionEvents {
  /** The server has greeted: it speaks HTTP/2. Once. */
  onReady(): void;
  /** Something came. */
  onActivity(): void;
  /** It takes no more streams, and will be closed when the last is over; or it is closed. Once, before streams are told. */
  onShutdown(reason: Error): void;
  /** It is gone. Once, the last, after all streams were told. */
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
  #state: "greeting" | "open" | "leaving" | "closed" = "greeting";
  /** Why it is leaving or closed. */
  #reason: Error | null = null;
  /** What new streams' windows begin with. */
  #sendWindow = DEFAULT_WINDOW;
  /** Bytes of DATA that the server may send on the whole connection. */
  #receiveWindow = CONNECTION_WINDOW;
  #isReading = false;
  #isFlushScheduled = false;
  #isControlFlushScheduled = false;

  /** Greets at once. @param nextId the number of the first stream, odd */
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

  /** Where the server is, for texts. */
  get remote(): string {
    return this.#connection.remote;
  }

  /** Why it takes no more streams; null while it does. */
  get reason(): Error | null {
    return this.#reason;
  }

  /**
   * Begins a stream as soon as the server takes it. Not while there is a `reason`.
   * @param request the only message; null: they are sent one by one
   */
  open(block: Uint8Array, request: Uint8Array | null, consumer: ResponseConsumer): ClientStream {
    const stream = new ClientStream(this, block, request, consumer);
    this.#streams.enqueue(stream);
    this.#admit();
    return stream;
  }

  /** Asks for a sign of life. */
  ping(): void {
    this.#sendControl(frame(FrameType.ping, Flag.none, 0, new Uint8Array(8)));
  }

  /** Takes no more streams, and closes when those that the server took are over. */
  drain(reason: Error): void {
    if (this.#state === "leaving" || this.#state === "closed") return;
    this.#state = "leaving";
    this.#reason = reason;
    const refused = this.#streams.removeRefused();
    this.#events.onShutdown(reason);
    this.#failRefused(refused, reason);
  }

  /** Ends it at once, and all that is on it. */
  close(reason: Error): void {
    this.#end(reason);
  }

  /** Sends what may be sent now. */
  flush(): void {
    this.#isFlushScheduled = false;
    if (this.#state === "closed") return;
    this.#sender.pump();
    // Those that have one are out; the others are better off on another connection.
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
    if (this.#sender.hasStreams) this.flush();
  }

  /** Requests leave with those of the same event; what is made while frames are read, when all of them were. */
  #scheduleFlush(): void {
    if (this.#isReading || this.#isFlushScheduled) return;
    this.#isFlushScheduled = true;
    this.#flushScheduler.add(this);
  }

  /**
   * Queues bytes that are no stream's: they leave with the next request, or at the end of the turn. Nobody waits for them,
   * and what brings them often brings a request about, too: of two writes the system makes one.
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

  /** What the reader calls. */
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
    if (this.#state === "greeting" && (type !== FrameType.settings || (flags & Flag.ack) !== 0)) {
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
    // Granted again before it can be used up: a frame is far smaller than half of the window.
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
    if (stream.isClosed) return;
    if ((flags & Flag.endStream) !== 0) this.#finish(stream, null);
    else stream.replenish();
  }

  /** What the assembly calls: a whole header block. */
  headerBlock(bytes: Uint8Array, from: number, to: number, id: number, endStream: boolean): void {
    // The block is read in any case: the tables of both ends must stay in step.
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
      // What comes before the answer says nothing about it (RFC 9113 §8.1).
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
    // So it says that it has done nothing with it (RFC 9113 §8.7), and part of an answer would say the contrary.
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
    if (this.#state === "greeting") {
      this.#state = "open";
      this.#events.onReady();
    }
    this.#admit();
  }

  /** Also of the streams that are open, whose windows may so become negative (RFC 9113 §6.9.2). */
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

  /** Lets those begin that the server takes. */
  #admit(): void {
    if (this.#state !== "open") return;
    for (let stream = this.#streams.admit(); stream !== null; stream = this.#streams.admit()) {
      stream.sendWindow = this.#sendWindow;
      this.#sender.schedule(stream);
      this.#scheduleFlush();
    }
  }

  /** What streams call. */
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

  /** The answer is whole. */
  #finish(stream: ClientStream, last: ResponseHead | null): void {
    // Nobody listens to the rest of the request; a server that did not say so itself must not wait for it.
    if (!stream.localEnded) this.#sendControl(resetStreamFrame(stream.id, ErrorCode.noError));
    this.#close(stream, false);
    stream.consumer.ended(last);
  }

  /** The server did something wrong that concerns one stream only (RFC 9113 §5.4.2). */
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
    if (this.#state === "leaving" && this.#streams.size === 0) this.#end(this.#reason ?? new Error("closed"));
  }

  /** An acknowledgement, as many as the server asks for. */
  #sendAck(bytes: Uint8Array): void {
    if (this.#sender.queuedControlFrames > MAX_QUEUED_CONTROL_FRAMES)
      throw excessiveLoadError("the peer keeps sending frames without reading the replies");
    this.#sendControl(bytes);
  }

  #connectionLostError(error: Error | null): Error {
    const description =
      this.#state === "greeting" ? "the connection was closed unexpectedly" : "the connection was lost";
    return new Error(
      error === null ? description : `${description}: ${error.message}`,
      error === null ? {} : { cause: error },
    );
  }

  /** The server broke a rule that concerns the whole connection (RFC 9113 §5.4.1). */
  #fail(error: unknown): void {
    const isPeerError = error instanceof ConnectionError;
    const text = isPeerError ? error.message : `internal error: ${String(error)}`;
    this.#sender.queueControl(goAwayFrame(0, isPeerError ? error.code : ErrorCode.internalError, text));
    this.#sender.pump();
    // What it sent instead of a greeting, read as frames, would only mislead.
    if (this.#state === "greeting") return this.#end(new Error("the endpoint does not speak HTTP/2", { cause: error }));
    this.#end(new Error(isPeerError ? `HTTP/2 protocol error from the server: ${text}` : text, { cause: error }));
  }

  #end(reason: Error): void {
    if (this.#state === "closed") return;
    const wasDraining = this.#state === "leaving";
    this.#state = "closed";
    this.#reason ??= reason;
    this.#connection.destroy();
    if (!wasDraining) this.#events.onShutdown(reason);
    for (const stream of this.#streams.takeAll()) {
      // Given up by who was told before it.
      if (stream.isClosed) continue;
      const { mayHaveArrived } = stream;
      stream.close();
      stream.consumer.failed({ type: "lost", text: reason.message, code: 0, mayHaveArrived });
    }
    this.#events.onClosed();
  }
}
