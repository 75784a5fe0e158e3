/**
 * A test server that is scripted frame by frame, and so can violate any protocol rule. It parses the client's output
 * and asserts that the client follows the rules for the preface, stream ID order, flow control, frame sizes and closed
 * streams.
 */
import assert from "node:assert/strict";
import { HpackDecoder } from "../../hpack/decoder.ts";
import {
  DEFAULT_MAX_FRAME,
  DEFAULT_WINDOW,
  Flag,
  FRAME_HEADER_BYTES,
  FrameType,
  goAwayFrame,
  lengthAt,
  PREFACE,
  Setting,
  settingsFrame,
  uint31At,
  uint32At,
  windowUpdateFrame,
} from "../../http2/frames.ts";
import { type Pairs, prefixed, RawResponse, type ReceivedFrame, Script } from "../../testing/raw-client.ts";
import { TestWire } from "../../testing/test-wire.ts";

type Settings = readonly (readonly [id: number, value: number])[];

export const HEAD: Pairs = [
  [":status", "200"],
  ["content-type", "application/grpc"],
];

function trailers(status: number, message = ""): Pairs {
  return [["grpc-status", String(status)], ...(message === "" ? [] : [["grpc-message", message] as const])];
}

export class RawServer {
  readonly wire: TestWire;
  readonly script: Script = new Script();
  /** All frames received from the client, in order. */
  readonly frames: ReceivedFrame[] = [];
  /**
   * The request on each stream. It reuses the response type, because a request has the same parts except for trailers.
   */
  readonly requests: Map<number, RawResponse> = new Map();
  readonly #decoder = new HpackDecoder(4096, 1 << 20);
  #unread = "";
  #lastId = 0;
  /** The client's remaining send windows by stream ID. Key 0 is the connection window. */
  readonly #windows = new Map<number, number>([[0, DEFAULT_WINDOW]]);
  #streamWindow = DEFAULT_WINDOW;
  #maxFrame = DEFAULT_MAX_FRAME;
  #hasPreface = false;

  constructor() {
    this.wire = new TestWire((bytes) => this.#onData(bytes));
  }

  send(...pieces: readonly Uint8Array[]): void {
    for (const piece of pieces) this.wire.receive(piece);
  }

  sendPreface(settings: Settings = []): void {
    this.sendSettings(settings);
  }

  sendSettings(settings: Settings): void {
    for (const [id, value] of settings) {
      if (id === Setting.maxFrameSize) this.#maxFrame = value;
      if (id !== Setting.initialWindowSize) continue;
      for (const [stream, window] of this.#windows) {
        if (stream !== 0) this.#windows.set(stream, window + value - this.#streamWindow);
      }
      this.#streamWindow = value;
    }
    this.send(settingsFrame(settings));
  }

  /** Increases the client's send window for a stream, or for the connection if `stream` is 0. */
  sendWindowUpdate(stream: number, increment: number): void {
    this.#windows.set(stream, this.#windowOf(stream) + increment);
    this.send(windowUpdateFrame(stream, increment));
  }

  head(stream: number, fields: Pairs = HEAD): void {
    this.send(this.script.headers(stream, fields));
  }

  message(stream: number, message: Uint8Array | string): void {
    this.send(this.script.data(stream, prefixed(message)));
  }

  trailers(stream: number, status = 0, message = ""): void {
    this.send(this.script.headers(stream, trailers(status, message), { endStream: true }));
  }

  /** Sends a complete, successful unary response. */
  respond(stream: number, message: Uint8Array | string): void {
    this.head(stream);
    this.message(stream, message);
    this.trailers(stream);
  }

  /** Sends a trailers-only response. */
  sendTrailersOnly(stream: number, status: number, message = ""): void {
    this.send(this.script.headers(stream, [...HEAD, ...trailers(status, message)], { endStream: true }));
  }

  goAway(lastStream: number, code = 0, text = ""): void {
    this.send(goAwayFrame(lastStream, code as Parameters<typeof goAwayFrame>[1], text));
  }

  /** Returns the request received on a stream. */
  request(stream: number): RawResponse {
    const request = this.requests.get(stream);
    assert.ok(request !== undefined, `stream ${stream} was not opened`);
    return request;
  }

  /** The IDs of the streams that the client has opened. */
  get streamIds(): number[] {
    return [...this.requests.keys()];
  }

  count(type: number, stream?: number): number {
    return this.frames.filter(
      (received) => received.type === type && (stream === undefined || received.stream === stream),
    ).length;
  }

  /** Returns the sum of the client's WINDOW_UPDATE increments for a stream. */
  granted(stream: number): number {
    return this.frames
      .filter((received) => received.type === FrameType.windowUpdate && received.stream === stream)
      .reduce((sum, { payload }) => sum + uint31At(payload, 0), 0);
  }

  /** The GOAWAY received from the client, or null if there was none. */
  get receivedGoAway(): { readonly code: number; readonly text: string } | null {
    const payload = this.frames.find(({ type }) => type === FrameType.goAway)?.payload;
    if (payload === undefined) return null;
    return { code: uint32At(payload, 4), text: new TextDecoder().decode(payload.subarray(8)) };
  }

  #windowOf(stream: number): number {
    return this.#windows.get(stream) ?? this.#streamWindow;
  }

  #onData(bytes: Uint8Array): void {
    this.#unread += String.fromCharCode(...bytes);
    if (!this.#hasPreface) {
      if (this.#unread.length < PREFACE.length) return;
      assert.equal(this.#unread.slice(0, PREFACE.length), PREFACE);
      this.#unread = this.#unread.slice(PREFACE.length);
      this.#hasPreface = true;
    }
    let unread = Uint8Array.from(this.#unread, (character) => character.charCodeAt(0));
    while (unread.length >= FRAME_HEADER_BYTES) {
      const end = FRAME_HEADER_BYTES + lengthAt(unread, 0);
      if (unread.length < end) break;
      const [type = 0, flags = 0] = unread.subarray(3, 5);
      this.#receive({ type, flags, stream: uint31At(unread, 5), payload: unread.slice(FRAME_HEADER_BYTES, end) });
      unread = unread.subarray(end);
    }
    this.#unread = String.fromCharCode(...unread);
  }

  #receive(received: ReceivedFrame): void {
    const { type, flags, stream, payload } = received;
    if (this.frames.length === 0) assert.equal(type, FrameType.settings, "the client's first frame is SETTINGS");
    this.frames.push(received);
    assert.ok(payload.length <= this.#maxFrame, `a frame of ${payload.length} bytes`);
    switch (type) {
      case FrameType.headers: {
        assert.ok(stream % 2 === 1 && stream > this.#lastId, `stream ${stream} after ${this.#lastId}`);
        assert.equal(flags, Flag.endHeaders);
        this.#lastId = stream;
        const fields = this.#decoder.decode(payload, 0, payload.length) ?? [];
        const request = new RawResponse();
        request.headers.push(new Map(fields.map(({ name, value }) => [name, value])));
        this.requests.set(stream, request);
        break;
      }
      case FrameType.data: {
        const request = this.#openRequest(stream);
        for (const window of [0, stream]) {
          const left = this.#windowOf(window) - payload.length;
          assert.ok(left >= 0, `the client overran the window of ${window} by ${-left} bytes`);
          this.#windows.set(window, left);
        }
        request.body = Uint8Array.from([...request.body, ...payload]);
        request.isEnded = (flags & Flag.endStream) !== 0;
        break;
      }
      case FrameType.resetStream: {
        const request = this.request(stream);
        assert.equal(request.reset, null, `stream ${stream} was reset twice`);
        request.reset = uint32At(payload, 0);
        break;
      }
      default:
        break;
    }
  }

  #openRequest(stream: number): RawResponse {
    const request = this.request(stream);
    assert.equal(request.isEnded, false, `a frame after the end of stream ${stream}`);
    assert.equal(request.reset, null, `a frame after the reset of stream ${stream}`);
    return request;
  }
}
