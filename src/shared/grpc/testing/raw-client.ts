/**
 * An HTTP/2 test client that sends individual frames, so that tests can violate the protocol. It parses the server's
 * frames, and asserts that they respect the flow-control windows, the maximum frame size, and the order of headers,
 * data and trailers.
 */
import assert from "node:assert/strict";
import { HpackDecoder } from "../hpack/decoder.ts";
import { CompressingEncoder } from "../hpack/testing/compressing-encoder.ts";
import {
  DEFAULT_MAX_FRAME,
  DEFAULT_WINDOW,
  Flag,
  FRAME_HEADER_BYTES,
  FrameType,
  frame,
  lengthAt,
  PREFACE,
  putUint32,
  resetStreamFrame,
  Setting,
  settingsFrame,
  uint31At,
  uint32At,
  windowUpdateFrame,
} from "../http2/frames.ts";
import type { GrpcServer } from "../server.ts";
import { TestWire } from "./test-wire.ts";

export type Pairs = readonly (readonly [name: string, value: string])[];

/** A frame from the server. */
export interface ReceivedFrame {
  readonly type: number;
  readonly flags: number;
  readonly stream: number;
  readonly payload: Uint8Array;
}

/** The response received so far on one stream. */
export class RawResponse {
  readonly headers: Map<string, string>[] = [];
  body: Uint8Array = new Uint8Array(0);
  isEnded = false;
  /** The error code of the server's RST_STREAM, or null if the stream was not reset. */
  reset: number | null = null;

  /** The complete gRPC messages in the body. */
  get messages(): Uint8Array[] {
    const messages: Uint8Array[] = [];
    for (let at = 0; this.body.length - at >= 5;) {
      const length = uint32At(this.body, at + 1);
      if (this.body.length - at < 5 + length) break;
      messages.push(this.body.subarray(at + 5, at + 5 + length));
      at += 5 + length;
    }
    return messages;
  }

  get texts(): string[] {
    return this.messages.map((message) => new TextDecoder().decode(message));
  }

  /** The `grpc-status` of the last header block, or null if it has not arrived. */
  get status(): number | null {
    const status = this.headers.at(-1)?.get("grpc-status");
    return status === undefined ? null : Number(status);
  }

  get message(): string {
    return decodeURIComponent(this.headers.at(-1)?.get("grpc-message") ?? "");
  }
}

export interface HeaderOptions {
  readonly endStream?: boolean;
  readonly padding?: number;
  readonly priority?: boolean;
  /** Number of frames into which the header block is split. */
  readonly pieces?: number;
}

/** Prepends the 5-byte gRPC prefix (compression flag and length) to a message. */
export function prefixed(message: Uint8Array | string, flag = 0): Uint8Array {
  const bytes = typeof message === "string" ? new TextEncoder().encode(message) : message;
  const body = new Uint8Array(5 + bytes.length);
  body[0] = flag;
  putUint32(body, 1, bytes.length);
  body.set(bytes, 5);
  return body;
}

export function requestFields(path: string, extraFields: Pairs = []): Pairs {
  return [
    [":method", "POST"],
    [":scheme", "http"],
    [":path", path],
    [":authority", "test"],
    ["content-type", "application/grpc"],
    ["te", "trailers"],
    ...extraFields,
  ];
}

function concat(pieces: readonly Uint8Array[]): Uint8Array {
  const bytes = new Uint8Array(pieces.reduce((sum, { length }) => sum + length, 0));
  let at = 0;
  for (const piece of pieces) {
    bytes.set(piece, at);
    at += piece.length;
  }
  return bytes;
}

/**
 * Encodes a client's frames. HPACK is stateful, so header blocks must be sent in the order in which they were encoded.
 */
export class Script {
  readonly #encoder = new CompressingEncoder();

  preface(settings: readonly (readonly [number, number])[] = []): Uint8Array {
    return concat([new TextEncoder().encode(PREFACE), settingsFrame(settings)]);
  }

  headers(stream: number, fields: Pairs, options: HeaderOptions = {}): Uint8Array {
    return this.block(stream, this.#encoder.block(fields), options);
  }

  block(stream: number, block: Uint8Array, options: HeaderOptions = {}): Uint8Array {
    const { endStream = false, padding, priority = false, pieces = 1 } = options;
    const size = Math.ceil(block.length / pieces);
    const parts = Array.from({ length: pieces }, (_, n) => block.subarray(n * size, (n + 1) * size));
    const first = concat([
      padding === undefined ? new Uint8Array(0) : Uint8Array.of(padding),
      priority ? Uint8Array.of(0, 0, 0, 0, 16) : new Uint8Array(0),
      parts[0] ?? new Uint8Array(0),
      new Uint8Array(padding ?? 0),
    ]);
    const flags =
      (endStream ? Flag.endStream : 0) |
      (padding === undefined ? 0 : Flag.padded) |
      (priority ? Flag.priority : 0) |
      (pieces === 1 ? Flag.endHeaders : 0);
    return concat([
      frame(FrameType.headers, flags, stream, first),
      ...parts
        .slice(1)
        .map((part, n) => frame(FrameType.continuation, n === pieces - 2 ? Flag.endHeaders : 0, stream, part)),
    ]);
  }

  data(stream: number, body: Uint8Array, endStream = false, padding?: number): Uint8Array {
    const flags = (endStream ? Flag.endStream : 0) | (padding === undefined ? 0 : Flag.padded);
    if (padding === undefined) return frame(FrameType.data, flags, stream, body);
    return frame(FrameType.data, flags, stream, concat([Uint8Array.of(padding), body, new Uint8Array(padding)]));
  }

  /** Encodes the HEADERS and DATA frames of a call with one request message. */
  call(stream: number, path: string, message: Uint8Array | string, extraFields: Pairs = []): Uint8Array {
    return concat([this.headers(stream, requestFields(path, extraFields)), this.data(stream, prefixed(message), true)]);
  }

  reset(stream: number, code = 8): Uint8Array {
    return resetStreamFrame(stream, code as Parameters<typeof resetStreamFrame>[1]);
  }
}

export class RawClient {
  readonly wire: TestWire;
  readonly script: Script = new Script();
  /** All received frames, in order. */
  readonly frames: ReceivedFrame[] = [];
  readonly responses: Map<number, RawResponse> = new Map();
  /** The server's GOAWAYs. */
  readonly goAways: { readonly lastStream: number; readonly code: number; readonly text: string }[] = [];
  readonly #decoder = new HpackDecoder(4096, 1 << 20);
  #unread: Uint8Array = new Uint8Array(0);
  /** The server's remaining send windows, by stream ID. ID 0 is the connection window. */
  readonly #windows = new Map<number, number>([[0, DEFAULT_WINDOW]]);
  #streamWindow = DEFAULT_WINDOW;
  #maxFrame = DEFAULT_MAX_FRAME;

  /** Connects and sends the connection preface. If `settings` is null, sends nothing. */
  constructor(server: GrpcServer, settings: readonly (readonly [number, number])[] | null = []) {
    this.wire = new TestWire((bytes) => this.#parseFrames(bytes));
    server.accept(this.wire);
    if (settings === null) return;
    for (const [id, value] of settings) this.#applySetting(id, value);
    this.send(this.script.preface(settings));
  }

  send(...pieces: readonly Uint8Array[]): void {
    this.wire.receive(concat(pieces));
  }

  /** Sends a SETTINGS frame that changes one setting. */
  set(id: number, value: number): void {
    this.#applySetting(id, value);
    this.send(settingsFrame([[id, value]]));
  }

  /** Sends a WINDOW_UPDATE. Stream 0 updates the connection window. */
  allow(stream: number, increment: number): void {
    this.#windows.set(stream, this.#windowOf(stream) + increment);
    this.send(windowUpdateFrame(stream, increment));
  }

  response(stream: number): RawResponse {
    const response = this.responses.get(stream) ?? new RawResponse();
    this.responses.set(stream, response);
    return response;
  }

  /** Returns the sum of the server's WINDOW_UPDATE increments for a stream. */
  granted(stream: number): number {
    return this.frames
      .filter((received) => received.type === FrameType.windowUpdate && received.stream === stream)
      .reduce((sum, { payload }) => sum + uint31At(payload, 0), 0);
  }

  count(type: number, stream?: number): number {
    return this.frames.filter(
      (received) => received.type === type && (stream === undefined || received.stream === stream),
    ).length;
  }

  #applySetting(id: number, value: number): void {
    if (id === Setting.maxFrameSize) this.#maxFrame = value;
    if (id !== Setting.initialWindowSize) return;
    for (const [stream, window] of this.#windows) {
      if (stream !== 0) this.#windows.set(stream, window + value - this.#streamWindow);
    }
    this.#streamWindow = value;
  }

  #windowOf(stream: number): number {
    return this.#windows.get(stream) ?? this.#streamWindow;
  }

  #parseFrames(bytes: Uint8Array): void {
    this.#unread = concat([this.#unread, bytes]);
    while (this.#unread.length >= FRAME_HEADER_BYTES) {
      const end = FRAME_HEADER_BYTES + lengthAt(this.#unread, 0);
      if (this.#unread.length < end) break;
      const [type = 0, flags = 0] = this.#unread.subarray(3, 5);
      const stream = uint31At(this.#unread, 5);
      const payload = this.#unread.slice(FRAME_HEADER_BYTES, end);
      this.#unread = this.#unread.subarray(end);
      this.#receive({ type, flags, stream, payload });
    }
  }

  #receive(received: ReceivedFrame): void {
    const { type, flags, stream, payload } = received;
    if (this.frames.length === 0) assert.equal(type, FrameType.settings, "the server's first frame is SETTINGS");
    this.frames.push(received);
    assert.ok(payload.length <= this.#maxFrame, `a frame of ${payload.length} bytes`);
    switch (type) {
      case FrameType.headers: {
        const response = this.#expectOpenResponse(stream);
        assert.ok((flags & Flag.endHeaders) !== 0);
        const fields = this.#decoder.decode(payload, 0, payload.length) ?? [];
        response.headers.push(new Map(fields.map(({ name, value }) => [name, value])));
        response.isEnded = (flags & Flag.endStream) !== 0;
        assert.ok(response.headers.length <= 2 && (response.headers.length < 2 || response.isEnded));
        break;
      }
      case FrameType.data: {
        const response = this.#expectOpenResponse(stream);
        assert.equal(response.headers.length, 1, "DATA must come between the headers and the trailers");
        for (const window of [0, stream]) {
          const left = this.#windowOf(window) - payload.length;
          assert.ok(left >= 0, `the server overran the window of ${window} by ${-left} bytes`);
          this.#windows.set(window, left);
        }
        response.body = concat([response.body, payload]);
        break;
      }
      case FrameType.resetStream:
        this.response(stream).reset = uint32At(payload, 0);
        break;
      case FrameType.goAway:
        this.goAways.push({
          lastStream: uint31At(payload, 0),
          code: uint32At(payload, 4),
          text: new TextDecoder().decode(payload.subarray(8)),
        });
        break;
      default:
        break;
    }
  }

  #expectOpenResponse(stream: number): RawResponse {
    const response = this.response(stream);
    assert.equal(response.isEnded, false, `received a frame after the end of stream ${stream}`);
    assert.equal(response.reset, null, `received a frame after the reset of stream ${stream}`);
    return response;
  }
}
