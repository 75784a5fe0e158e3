import assert from "node:assert/strict";
import { once } from "node:events";
import { connect as connectHttp2 } from "node:http2";
import type { Socket } from "node:net";
import { test } from "node:test";
import { Client, credentials, Metadata, type ServiceError } from "@grpc/grpc-js";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import {
  type BidiCall,
  type Call,
  createGrpcListener,
  type GrpcListener,
  type Method,
  type StreamCall,
} from "./grpc-listener.ts";
import { listen } from "./shared-port.ts";

const NO_BYTES = new Uint8Array(0);
const MAX_RECEIVE = 3 << 20;
const asBuffer = (bytes: Uint8Array): Buffer => Buffer.from(bytes);
const asIs = (bytes: Buffer): Buffer => bytes;

interface CallFailure {
  readonly code: number;
  readonly details: string;
}

/** A listener on its own port, and a client from an independent gRPC implementation. */
class Fixture {
  readonly listener: GrpcListener;
  readonly client: Client;
  readonly port: number;
  readonly sockets: Socket[];

  constructor(listener: GrpcListener, port: number, sockets: Socket[]) {
    this.listener = listener;
    this.port = port;
    this.sockets = sockets;
    this.client = new Client(`127.0.0.1:${port}`, credentials.createInsecure(), {
      "grpc.max_receive_message_length": -1,
      "grpc.use_local_subchannel_pool": 1,
    });
  }

  call(path: string, request: Uint8Array, options: { deadlineMs?: number } = {}): Promise<Uint8Array | CallFailure> {
    const { deadlineMs } = options;
    return new Promise((resolve) => {
      // Set the deadline as a header, so that only the server enforces it. A client-side deadline could expire before
      // the request is sent.
      const metadata = new Metadata();
      if (deadlineMs !== undefined) metadata.set("grpc-timeout", `${deadlineMs}m`);
      this.client.makeUnaryRequest(path, asBuffer, asIs, request, metadata, (error, response) => {
        if (error === null) resolve(response ?? NO_BYTES);
        else resolve({ code: error.code, details: error.details });
      });
    });
  }
}

async function withListener(
  methods: readonly Method[],
  run: (fixture: Fixture) => Promise<void>,
  maxUnreadBytes = 64 << 20,
): Promise<void> {
  const listener = createGrpcListener({
    clock: nodeClock,
    methods,
    maxReceiveBytes: MAX_RECEIVE,
    maxConcurrentCalls: 1_000,
    maxUnreadBytes,
    keepaliveIntervalMs: 7_200_000,
    keepaliveTimeoutMs: 20_000,
  });
  const sockets: Socket[] = [];
  const http2 = (socket: Socket): void => {
    sockets.push(socket);
    listener.accept(socket);
  };
  const port = await listen(
    { host: "127.0.0.1", port: 0 },
    { http2, http1: (socket) => socket.destroy(), maxConnections: 100 },
  );
  const fixture = new Fixture(listener, port.address.port, sockets);
  try {
    await run(fixture);
  } finally {
    fixture.client.close();
    await Promise.all([port.close(), listener.close(0)]);
  }
}

const echo: Method = { kind: "unary", path: "/t.T/Echo", handle: (request, _call, respond) => respond(null, request) };

function patternBytes(length: number): Uint8Array {
  return Uint8Array.from({ length }, (_, n) => n % 251);
}

test("messages of various sizes up to the limit are echoed intact, also in concurrent calls", async () => {
  await withListener([echo], async (fixture) => {
    for (const length of [0, 1, 100, 16_379, 16_380, 70_000, 1_000_000, MAX_RECEIVE]) {
      const request = patternBytes(length);
      assert.deepEqual(Uint8Array.from((await fixture.call("/t.T/Echo", request)) as Uint8Array), request);
    }
    const many = Array.from({ length: 200 }, (_, n) => patternBytes(n * 50));
    const responses = await Promise.all(many.map((request) => fixture.call("/t.T/Echo", request)));
    assert.deepEqual(
      responses.map((response) => Uint8Array.from(response as Uint8Array)),
      many,
    );
  });
});

test("requests above the limit never reach a service", async () => {
  let reached = 0;
  const method: Method = { kind: "unary", path: "/t.T/Count", handle: () => (reached += 1) };
  await withListener([method], async (fixture) => {
    const response = (await fixture.call("/t.T/Count", new Uint8Array(MAX_RECEIVE + 1))) as CallFailure;
    assert.equal(response.code, GrpcStatus.resourceExhausted);
    assert.match(response.details, new RegExp(`received message larger than max \\(${MAX_RECEIVE + 1} vs`));
    assert.equal(reached, 0);
  });
});

test("errors keep their code and text", async () => {
  const text = "etcdserver: 100 % of schlüssel\nare gone";
  const method: Method = {
    kind: "unary",
    path: "/t.T/Fail",
    handle: (_request, _call, respond) => respond(new QuorateError("GONE", GrpcStatus.outOfRange, text), NO_BYTES),
  };
  await withListener([method], async (fixture) => {
    assert.deepEqual(await fixture.call("/t.T/Fail", NO_BYTES), { code: GrpcStatus.outOfRange, details: text });
    const unknown = (await fixture.call("/t.T/NoSuchMethod", NO_BYTES)) as CallFailure;
    assert.equal(unknown.code, GrpcStatus.unimplemented);
    assert.match(unknown.details, /NoSuchMethod/);
  });
});

test("the onCancel() handler runs once per call, whether the call ends with a response, a deadline, a cancellation or a lost connection", async () => {
  const calls: Call[] = [];
  const ended: string[] = [];
  let arrived = Promise.withResolvers<void>();
  let notified = Promise.withResolvers<void>();
  const method: Method = {
    kind: "unary",
    path: "/t.T/Hold",
    handle: (request, call, respond) => {
      const name = Buffer.from(request).toString();
      calls.push(call);
      call.onCancel(() => {
        ended.push(name);
        notified.resolve();
      });
      arrived.resolve();
      if (name === "answered") respond(null, request);
    },
  };
  await withListener([method], async (fixture) => {
    const next = async (name: string, end: (result: Promise<unknown>) => void): Promise<void> => {
      arrived = Promise.withResolvers();
      notified = Promise.withResolvers();
      end(fixture.call("/t.T/Hold", Buffer.from(name), name === "late" ? { deadlineMs: 50 } : {}));
      await arrived.promise;
      if (name === "lost") for (const socket of fixture.sockets) socket.destroy();
      await notified.promise;
    };
    await next("answered", (result) => void result);
    await next("late", (result) => void result);
    const cancelledCall = fixture.client.makeUnaryRequest(
      "/t.T/Hold",
      asBuffer,
      asIs,
      Buffer.from("given up"),
      () => undefined,
    );
    arrived = Promise.withResolvers();
    notified = Promise.withResolvers();
    await arrived.promise;
    cancelledCall.cancel();
    await notified.promise;
    await next("lost", (result) => void result);
    assert.deepEqual(ended, ["answered", "late", "given up", "lost"]);
    assert.ok(calls.every(({ cancelled }) => cancelled));
    let calledImmediately = false;
    calls[0]?.onCancel(() => {
      calledImmediately = true;
    });
    assert.equal(calledImmediately, true);
  });
});

test("a response stream applies backpressure, delivers every message and then ends", async () => {
  const message = patternBytes(50_000);
  let maxBurst = 0;
  const method: Method = {
    kind: "serverStream",
    path: "/t.T/Many",
    handle: (request, call: StreamCall) => {
      let left = Number(Buffer.from(request).toString());
      const writeMore = (): void => {
        let burst = 0;
        while (left > 0 && call.writable) {
          call.write(message);
          left -= 1;
          burst += 1;
        }
        maxBurst = Math.max(maxBurst, burst);
        if (left === 0) call.end();
      };
      call.onDrain(writeMore);
      writeMore();
    },
  };
  await withListener([method], async (fixture) => {
    const call = fixture.client.makeServerStreamRequest("/t.T/Many", asBuffer, asIs, Buffer.from("400"));
    let seen = 0;
    for await (const received of call) {
      assert.deepEqual((received as Buffer).length, message.length);
      seen += 1;
    }
    assert.equal(seen, 400);
    assert.ok(maxBurst <= 60, `${maxBurst} messages were written in a row`);
  });
});

test("a bidirectional stream preserves message order, and delivers all messages before the final status", async () => {
  const method: Method = {
    kind: "bidi",
    path: "/t.T/Bidi",
    handle: (call: BidiCall) => {
      let paused = 0;
      call.onMessage((bytes) => {
        call.write(bytes);
        if (++paused % 100 !== 0) return;
        call.pause();
        setImmediate(() => call.resume());
      });
      call.onEnd(() => call.end(new QuorateError("END", GrpcStatus.aborted, "that was all")));
    },
  };
  await withListener([method], async (fixture) => {
    const call = fixture.client.makeBidiStreamRequest("/t.T/Bidi", asBuffer, asIs);
    const seen: string[] = [];
    call.on("data", (bytes: Buffer) => seen.push(bytes.toString()));
    const sent = Array.from({ length: 2_000 }, (_, n) => `${n}${"x".repeat(n % 300)}`);
    for (const message of sent) call.write(Buffer.from(message));
    call.end();
    const [error] = (await once(call, "error")) as [ServiceError];
    assert.deepEqual([error.code, error.details], [GrpcStatus.aborted, "that was all"]);
    assert.deepEqual(seen, sent);
  });
});

test("closing the listener lets in-flight calls finish", async () => {
  let finish: () => void = () => undefined;
  const arrived = Promise.withResolvers<void>();
  const method: Method = {
    kind: "unary",
    path: "/t.T/Hold",
    handle: (request, _call, respond) => {
      finish = () => respond(null, request);
      arrived.resolve();
    },
  };
  await withListener([method], async (fixture) => {
    const response = fixture.call("/t.T/Hold", Buffer.from("kept"));
    await arrived.promise;
    const closed = fixture.listener.close(20_000);
    setTimeout(() => finish(), 50);
    assert.equal(Buffer.from((await response) as Uint8Array).toString(), "kept");
    fixture.client.close();
    await closed;
  });
});

test("calls are refused once a client's unread responses reach the limit, but not if the client reads them", async () => {
  const large: Method = {
    kind: "unary",
    path: "/t.T/Large",
    handle: (_request, _call, respond) => respond(null, new Uint8Array(1 << 20)),
  };
  const run = async (fixture: Fixture): Promise<void> => {
    const open = async () => {
      const session = connectHttp2(`http://127.0.0.1:${fixture.port}`);
      session.on("error", () => undefined);
      await once(session, "connect");
      const sendRequest = () => {
        const stream = session.request({
          ":method": "POST",
          ":path": "/t.T/Large",
          "content-type": "application/grpc",
          te: "trailers",
        });
        stream.on("error", () => undefined);
        stream.end(new Uint8Array(5));
        return stream;
      };
      return { session, sendRequest };
    };
    const reader = await open();
    for (let n = 0; n < 8; n++) {
      const stream = reader.sendRequest();
      let bytes = 0;
      stream.on("data", (chunk: Buffer) => {
        bytes += chunk.length;
      });
      await once(stream, "end");
      assert.equal(bytes, (1 << 20) + 5);
    }
    const nonReader = await open();
    const heads = Array.from({ length: 8 }, () => once(nonReader.sendRequest(), "response"));
    const statuses = (await Promise.all(heads)).map(([head]: { "grpc-status"?: string }[]) => head?.["grpc-status"]);
    assert.deepEqual(statuses, [...Array(4).fill(undefined), ...Array(4).fill("14")]);
    nonReader.session.destroy();
    reader.session.close();
  };
  await withListener([large], run, 4 << 20);
});
