/**
 * Fuzzes the server side and the client side of an HTTP/2 connection. Input layout: read size (1 byte), options (1
 * byte), then the frames that follow the connection preface.
 */
import assert from "node:assert/strict";
import type { Method } from "../../../../src/shared/grpc/call.ts";
import { GrpcClient } from "../../../../src/shared/grpc/client/grpc-client.ts";
import { encodeBlock } from "../../../../src/shared/grpc/hpack/encoder.ts";
import { FlushScheduler } from "../../../../src/shared/grpc/http2/flush-scheduler.ts";
import {
  ErrorCode,
  Flag,
  FRAME_HEADER_BYTES,
  FrameType,
  frame,
  goAwayFrame,
  lengthAt,
  PREFACE,
  resetStreamFrame,
  Setting,
  settingsFrame,
  uint32At,
  windowUpdateFrame,
} from "../../../../src/shared/grpc/http2/frames.ts";
import { Slab } from "../../../../src/shared/grpc/http2/slab.ts";
import { GrpcServer } from "../../../../src/shared/grpc/server.ts";
import { ManualClock } from "../../../../src/shared/grpc/testing/manual-clock.ts";
import { TestWire } from "../../../../src/shared/grpc/testing/test-wire.ts";
import { chunks, concat, type Parser, type Target } from "../target.ts";

/** Bits of the options byte. */
const NO_GREETING = 1;
const FIRE_TIMERS = 2;

const SETTINGS = settingsFrame([]);
const CLIENT_GREETING = concat(Buffer.from(PREFACE), SETTINGS);
const MESSAGE = Uint8Array.of(0, 0, 0, 0, 2, 8, 1);
const MAX_MESSAGE_BYTES = 4 << 20;
const GRPC = { "content-type": "application/grpc" };
const NO_METADATA = {};
const clock = new ManualClock();

/**
 * A wire that records the GOAWAY frame that the connection writes. A connection catches every exception, so a crash
 * shows only as a GOAWAY with INTERNAL_ERROR.
 */
class InspectedWire extends TestWire {
  #goAway: Uint8Array | null = null;

  constructor() {
    super(() => undefined);
  }

  override write(pieces: readonly Uint8Array[]): number {
    const bytes = pieces.length === 1 ? (pieces[0] as Uint8Array) : Buffer.concat(pieces);
    for (let at = bytes[0] === PREFACE.charCodeAt(0) ? PREFACE.length : 0; at < bytes.length;) {
      const end = at + FRAME_HEADER_BYTES + lengthAt(bytes, at);
      if (bytes[at + 3] === FrameType.goAway) this.#goAway = Buffer.from(bytes.subarray(at + FRAME_HEADER_BYTES, end));
      at = end;
    }
    return 0;
  }

  /**
   * Delivers the input, then closes the connection. Returns false after a connection error, and throws if it was
   * INTERNAL_ERROR.
   */
  play(greeting: Uint8Array, input: Buffer): boolean {
    const options = input[1] ?? 0;
    if ((options & NO_GREETING) === 0) this.receive(greeting);
    for (const chunk of chunks(input.subarray(2), input[0])) this.receive(chunk);
    if ((options & FIRE_TIMERS) === 0) clock.runImmediates();
    else clock.advance(20_000);
    this.destroy();
    clock.runImmediates();
    if (this.#goAway === null) return true;
    const code = uint32At(this.#goAway, 4);
    if (code === ErrorCode.internalError) throw new Error(new TextDecoder().decode(this.#goAway.subarray(8)));
    return code === ErrorCode.noError;
  }
}

function headers(id: number, fields: Record<string, string>, flags = 0): Uint8Array {
  return frame(FrameType.headers, Flag.endHeaders | flags, id, encodeBlock(Object.entries(fields)));
}

/**
 * Returns frame sequences that are valid for both the client and the server. `fields` are the headers that start stream
 * 1.
 */
function commonSeeds(fields: Record<string, string>): Uint8Array[][] {
  const head = headers(1, fields);
  const block = encodeBlock(Object.entries(fields));
  return [
    [settingsFrame(Object.values(Setting).map((id) => [id, id === Setting.enablePush ? 0 : 20_000]))],
    [frame(FrameType.ping, 0, 0, new Uint8Array(8)), frame(FrameType.priority, 0, 1, new Uint8Array(5))],
    [head, windowUpdateFrame(0, 1), resetStreamFrame(1, ErrorCode.cancel), goAwayFrame(1, ErrorCode.noError, "")],
    [
      head,
      settingsFrame([[Setting.initialWindowSize, 1]]),
      frame(FrameType.data, 0, 1, MESSAGE),
      windowUpdateFrame(1, 9),
    ],
    [
      head,
      frame(FrameType.data, 0, 1, MESSAGE.subarray(0, 3)),
      frame(FrameType.data, Flag.padded, 1, concat([1], MESSAGE.subarray(3), [0])),
    ],
    [head, frame(FrameType.data, 0, 1, MESSAGE), headers(1, { "grpc-status": "0" }, Flag.endStream)],
    [
      frame(FrameType.headers, Flag.priority, 1, new Uint8Array(5)),
      frame(FrameType.continuation, Flag.endHeaders, 1, block),
    ],
  ];
}

const methods: Method[] = [
  { kind: "unary", path: "/s/u", handle: (request, _call, respond) => respond(null, request) },
  { kind: "serverStream", path: "/s/s", handle: (request, call) => call.write(request) },
  {
    kind: "bidi",
    path: "/s/b",
    handle(call) {
      call.onMessage((message) => call.write(message));
      call.onEnd(() => call.end());
    },
  },
];
const budget = { burst: 4, perSecond: 1 };
const grpcServer = new GrpcServer({
  clock,
  methods,
  maxReceiveBytes: MAX_MESSAGE_BYTES,
  // Small enough for short inputs to exceed.
  limits: {
    maxConcurrentStreams: 2,
    maxHeaderListBytes: 512,
    maxContinuations: 2,
    resets: budget,
    idleFrames: budget,
    settings: budget,
  },
  // A stand-in for gunzip, because zlib is not under test.
  gunzip: (bytes) => (bytes.length > 0 ? bytes : null),
  http(exchange) {
    exchange.respond(exchange.header("host") === null ? 400 : 200);
    exchange.readBody(
      (chunk) => exchange.write(chunk),
      () => exchange.end(),
    );
  },
});

const server: Parser = {
  name: "server",
  seeds() {
    const plain = { ":method": "POST", ":scheme": "http", ":path": "/s/u" };
    const last = frame(FrameType.data, Flag.endStream, 1, MESSAGE);
    return [
      ...commonSeeds({ ...plain, ":path": "/s/b", ...GRPC }),
      [headers(1, { ...plain, ...GRPC, te: "trailers" }), last, headers(3, { ...plain, ...GRPC }, Flag.endStream)],
      [headers(1, { ...plain, ":path": "/s/s", ...GRPC, "grpc-timeout": "1S" }), last],
      [headers(1, { ...plain, ...GRPC, "grpc-encoding": "gzip" }), last],
      [headers(1, { ...plain, ":authority": "a", "content-length": "7" }), last],
    ].map((frames) => concat([0, 0], ...frames));
  },
  parse(input) {
    const wire = new InspectedWire();
    grpcServer.accept(wire);
    const isAccepted = wire.play(CLIENT_GREETING, input);
    assert.equal(grpcServer.connections + clock.pending, 0, "a closed connection or its timer was retained");
    return isAccepted;
  },
};

const ignore = (): void => undefined;
const CLIENT_OPTIONS = {
  clock,
  context: { slab: new Slab(), flushScheduler: new FlushScheduler(clock) },
  scheme: "http",
  authority: "a",
  maxMessageBytes: MAX_MESSAGE_BYTES,
  keepaliveTimeMs: 10_000,
  keepaliveTimeoutMs: 5_000,
  onReady: ignore,
  onShutdown: ignore,
} as const;

const client: Parser = {
  name: "client",
  seeds() {
    const ok = { ":status": "200", ...GRPC };
    return [
      ...commonSeeds(ok),
      [headers(1, { ...ok, "grpc-status": "5", "grpc-message": "a%C3%A9" }, Flag.endStream)],
      [headers(1, { ":status": "100" }), headers(1, { ":status": "503" })],
      [headers(3, ok), frame(FrameType.data, 0, 3, concat(MESSAGE, MESSAGE))],
    ].map((frames) => concat([0, 0], ...frames));
  },
  parse(input) {
    const wire = new InspectedWire();
    const grpcClient = new GrpcClient(wire, CLIENT_OPTIONS);
    let outcomes = 0;
    const events = { message: ignore, ended: () => outcomes++, failed: () => outcomes++ };
    grpcClient.call("/", MESSAGE, Number.POSITIVE_INFINITY, NO_METADATA, events);
    grpcClient.stream("/", NO_METADATA, events);
    const isAccepted = wire.play(SETTINGS, input);
    assert.equal(outcomes, 2, "each call must end exactly once");
    assert.equal(clock.pending, 0, "a timer outlived its connection");
    return isAccepted;
  },
};

export const target: Target = {
  // The HPACK files are omitted, because HPACK has its own fuzz target.
  sources: ["src/shared/grpc/*.ts", "src/shared/grpc/{http2,client}/*.ts"],
  maxInputBytes: 160,
  parsers: [server, client],
};
