/** Tests both ends of the message port together, using stub services. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { describe, test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { MessageChannel } from "node:worker_threads";
import type { CallFailure } from "../client/connection/channel.ts";
import type { BidiCall, Call, Method, StreamCall } from "../server/member/grpc-listener.ts";
import { MessageBatcher } from "../server/member/thread/message-batch.ts";
import { PortServer } from "../server/member/thread/port-server.ts";
import { WINDOW_BYTES } from "../server/member/thread/protocol.ts";
import { nodeClock } from "../shared/node/clock.ts";
import { etcdErrors } from "../shared/wire/etcd-errors.ts";
import type { Method as WireMethod } from "../shared/wire/methods.ts";
import { PortChannel } from "./port-channel.ts";

const NOTHING = new Uint8Array(0);
const MAX_RECEIVE_BYTES = 4 * WINDOW_BYTES;

/** Returns a method whose messages are UTF-8 strings. Decoding "nonsense" throws. */
function method(path: string): WireMethod<string, string> {
  return {
    path,
    repeatable: true,
    encode: (text) => new TextEncoder().encode(text),
    decode: (bytes) => {
      const text = new TextDecoder().decode(bytes);
      if (text === "nonsense") throw new Error("nonsense");
      return text;
    },
  };
}

const utf8 = (text: string): Uint8Array => new TextEncoder().encode(text);

interface Fixture extends AsyncDisposable {
  readonly channel: PortChannel;
  readonly server: PortServer;
}

function setUp(...methods: readonly Method[]): Fixture {
  const { port1, port2 } = new MessageChannel();
  const server = new PortServer({ port: port2, clock: nodeClock, methods, maxReceiveBytes: MAX_RECEIVE_BYTES });
  const channel = new PortChannel("embedded", port1, nodeClock);
  return {
    channel,
    server,
    [Symbol.asyncDispose]: async () => {
      channel.close();
      await server.close(0);
      port1.close();
    },
  };
}

const echo: Method = {
  kind: "unary",
  path: "/echo",
  handle: (request, call, respond) =>
    respond(null, utf8(`${call.metadata("who")}: ${new TextDecoder().decode(request)}`)),
};

/** Returns a method that never responds, and a promise of its first call. */
function silent(): { method: Method; started: Promise<Call> } {
  const started = Promise.withResolvers<Call>();
  return {
    method: { kind: "unary", path: "/silent", handle: (_, call) => started.resolve(call) },
    started: started.promise,
  };
}

function failed(promise: Promise<unknown>): Promise<CallFailure> {
  return promise.then(
    () => assert.fail("the call succeeded unexpectedly"),
    (error: CallFailure) => error,
  );
}

function refusing(error: () => Error): Method {
  return { kind: "unary", path: "/refusing", handle: (_request, _call, respond) => respond(error() as never, NOTHING) };
}

describe("a call", () => {
  test("gets its own response, and passes its metadata to the service", async () => {
    await using fixture = setUp(echo);
    const texts = Array.from({ length: 100 }, (_, i) => String(i));
    const responses = await Promise.all(
      texts.map((text) => fixture.channel.call(method("/echo"), text, { timeoutMs: 5_000, metadata: { who: "me" } })),
    );
    assert.deepEqual(
      responses,
      texts.map((text) => `me: ${text}`),
    );
    assert.equal(fixture.server.calls, 0);
  });

  test("that the service rejects with an etcd error fails with that error's message and the matching error code", async () => {
    await using fixture = setUp(refusing(etcdErrors.keyNotProvided));
    const failure = await failed(fixture.channel.call(method("/refusing"), "", { timeoutMs: 5_000 }));
    assert.deepEqual(
      [failure.code, failure.message, failure.mayHaveArrived],
      ["KEY_NOT_PROVIDED", etcdErrors.keyNotProvided().message, true],
    );
  });

  test("fails if its service throws, its method is unknown or its request is too large", async () => {
    const throwing: Method = {
      kind: "unary",
      path: "/throwing",
      handle: () => {
        throw new Error("oh");
      },
    };
    await using fixture = setUp(throwing);
    assert.equal((await failed(fixture.channel.call(method("/throwing"), "", { timeoutMs: 5_000 }))).code, "INTERNAL");
    assert.equal(
      (await failed(fixture.channel.call(method("/nobody"), "", { timeoutMs: 5_000 }))).code,
      "UNIMPLEMENTED",
    );
    const large = "x".repeat(MAX_RECEIVE_BYTES + 1);
    const failure = await failed(fixture.channel.call(method("/throwing"), large, { timeoutMs: 5_000 }));
    assert.equal(failure.code, "REQUEST_TOO_LARGE");
  });

  test("that times out or is aborted rejects with the matching code, and a timeout notifies the service", async () => {
    const { method: never, started } = silent();
    await using fixture = setUp(never);
    const late = failed(fixture.channel.call(method("/silent"), "", { timeoutMs: 20 }));
    const call = await started;
    const cancelled = new Promise<void>((resolve) => call.onCancel(resolve));
    assert.deepEqual([(await late).code, (await late).mayHaveArrived], ["DEADLINE_EXCEEDED", true]);
    await cancelled;

    const control = new AbortController();
    const aborted = failed(fixture.channel.call(method("/silent"), "", { timeoutMs: 5_000, signal: control.signal }));
    control.abort();
    assert.deepEqual([(await aborted).code, (await aborted).mayHaveArrived], ["CANCELLED", true]);
    const alreadyAborted = await failed(
      fixture.channel.call(method("/silent"), "", { timeoutMs: 5_000, signal: AbortSignal.abort() }),
    );
    assert.equal(alreadyAborted.mayHaveArrived, false);
  });

  test("fails if its request cannot be encoded or its response cannot be decoded", async () => {
    await using fixture = setUp({
      kind: "unary",
      path: "/n",
      handle: (_q, _c, respond) => respond(null, utf8("nonsense")),
    });
    const failure = await failed(fixture.channel.call(method("/n"), "", { timeoutMs: 5_000 }));
    assert.equal(failure.code, "MALFORMED_RESPONSE");
    const wrong = {
      ...method("/n"),
      encode: (): Uint8Array => {
        throw new Error("no");
      },
    };
    const unsent = await failed(fixture.channel.call(wrong, "", { timeoutMs: 5_000 }));
    assert.deepEqual([unsent.code, unsent.mayHaveArrived], ["INVALID_ARGUMENT", false]);
  });

  test("that is in flight when the member fails is reported as possibly delivered, and a later call as not delivered", async () => {
    const { method: never, started } = silent();
    await using fixture = setUp(never);
    const reasons: string[] = [];
    fixture.channel.onLost(({ message }) => reasons.push(message));
    const open = failed(fixture.channel.call(method("/silent"), "", { timeoutMs: 5_000 }));
    await started;
    fixture.channel.fail(new Error("it broke"));
    fixture.channel.fail(new Error("twice"));
    assert.deepEqual(
      [(await open).code, (await open).message, (await open).mayHaveArrived],
      ["UNAVAILABLE", "embedded: it broke", true],
    );
    const late = await failed(fixture.channel.call(method("/silent"), "", { timeoutMs: 5_000 }));
    assert.deepEqual([late.message, late.mayHaveArrived], ["embedded: it broke", false]);
    assert.deepEqual(reasons, ["it broke"]);
  });
});

test("poll() synchronously delivers the queued messages, in order", async () => {
  await using fixture = setUp(echo);
  const received: string[] = [];
  const first = fixture.channel.call(method("/echo"), "1", { timeoutMs: 5_000 }).then((text) => received.push(text));
  await first;
  assert.equal(fixture.channel.poll(), false);
  const { port1, port2 } = new MessageChannel();
  const channel = new PortChannel("x", port1, nodeClock);
  const replies: string[] = [];
  const ended: unknown[] = [];
  channel.open(method("/s"), { reply: (text) => replies.push(text), ended: (error) => ended.push(error) });
  const batcher = new MessageBatcher(port2, nodeClock);
  for (const text of ["a", "bc"]) {
    batcher.add({ is: "reply", id: 1 }, utf8(text));
    await Promise.resolve();
  }
  batcher.add({ is: "end", id: 1, error: null });
  await Promise.resolve();
  assert.deepEqual(replies, []);
  assert.equal(channel.poll(), true);
  assert.deepEqual([replies, ended], [["a", "bc"], [null]]);
  assert.equal(channel.poll(), false);
  channel.close();
  port1.close();
});

describe("a stream", () => {
  function bidi(handle: (call: BidiCall) => void): Method {
    return { kind: "bidi", path: "/bidi", handle };
  }

  test("carries messages both ways until the member ends it", async () => {
    await using fixture = setUp(
      bidi((call) => {
        call.onMessage((bytes) => {
          const text = new TextDecoder().decode(bytes);
          if (text === "end") call.end();
          else call.write(utf8(text.toUpperCase()));
        });
      }),
    );
    const seen: unknown[] = [];
    const done = Promise.withResolvers<void>();
    const stream = fixture.channel.open(method("/bidi"), {
      reply: (text) => seen.push(text),
      ended: (error) => {
        seen.push(error);
        done.resolve();
      },
    });
    for (const text of ["a", "b", "c", "end", "late"]) stream.send(text);
    await done.promise;
    assert.deepEqual(seen, ["A", "B", "C", null]);
  });

  test("ends with an error if the service fails it, a response cannot be decoded, or the member fails", async () => {
    await using fixture = setUp(
      bidi((call) =>
        call.onMessage((bytes) => {
          const text = new TextDecoder().decode(bytes);
          if (text === "refuse") call.end(etcdErrors.noLeader());
          else call.write(bytes);
        }),
      ),
    );
    const open = (): { send(text: string): void; ended: Promise<CallFailure | null> } => {
      const { promise, resolve } = Promise.withResolvers<CallFailure | null>();
      const stream = fixture.channel.open(method("/bidi"), { reply: () => undefined, ended: resolve });
      return { send: (text) => stream.send(text), ended: promise };
    };
    const [refused, unreadable, lost] = [open(), open(), open()];
    refused.send("refuse");
    unreadable.send("nonsense");
    assert.equal((await refused.ended)?.code, "NO_LEADER");
    assert.equal((await unreadable.ended)?.code, "MALFORMED_RESPONSE");
    fixture.channel.fail(new Error("gone"));
    assert.equal((await lost.ended)?.code, "UNAVAILABLE");
    let early = true;
    const after = fixture.channel.open(method("/bidi"), {
      reply: () => undefined,
      ended: (error) => assert.deepEqual([early, error?.mayHaveArrived], [false, false]),
    });
    early = false;
    after.send("x");
    await delay(1);
  });

  test("applies backpressure to the member while the application does not consume responses", async () => {
    const chunk = new Uint8Array(WINDOW_BYTES / 8);
    const CHUNKS = 64;
    let written = 0;
    const blocked = Promise.withResolvers<void>();
    await using fixture = setUp({
      kind: "serverStream",
      path: "/pages",
      handle: (_request: Uint8Array, call: StreamCall) => {
        const write = (): void => {
          while (call.writable && written < CHUNKS) {
            call.write(chunk);
            written++;
          }
          if (written === CHUNKS) call.end();
          else blocked.resolve();
        };
        call.onDrain(write);
        write();
      },
    });
    let consumed = 0;
    const done = Promise.withResolvers<CallFailure | null>();
    const stream = fixture.channel.open(method("/pages"), { reply: () => consumed++, ended: done.resolve });
    stream.pause();
    stream.send("");
    await blocked.promise;
    await delay(20);
    assert.deepEqual([written, consumed], [8, 0], "one window of responses was sent, and none was delivered");
    stream.resume();
    assert.equal(await done.promise, null);
    assert.deepEqual([written, consumed], [CHUNKS, CHUNKS]);
  });

  test("delivers no requests to a paused service until it resumes", async () => {
    const calls: BidiCall[] = [];
    const seen: string[] = [];
    await using fixture = setUp(
      bidi((call) => {
        calls.push(call);
        call.onMessage((bytes) => {
          seen.push(new TextDecoder().decode(bytes));
          call.pause();
        });
      }),
    );
    const stream = fixture.channel.open(method("/bidi"), { reply: () => undefined, ended: () => undefined });
    for (const text of ["1", "2", "3"]) stream.send(text);
    while (seen.length === 0) await delay(1);
    assert.deepEqual(seen, ["1"], "only the first request of the batch was delivered");
    calls[0]?.resume();
    assert.deepEqual(seen, ["1", "2"]);
    calls[0]?.resume();
    assert.deepEqual(seen, ["1", "2", "3"]);
  });

  test("that is cancelled is closed on the member, and emits no further events", async () => {
    const started = Promise.withResolvers<BidiCall>();
    await using fixture = setUp(bidi((call) => started.resolve(call)));
    const stream = fixture.channel.open(method("/bidi"), {
      reply: () => assert.fail("a response arrived after the cancellation"),
      ended: () => assert.fail("an end event arrived after the cancellation"),
    });
    const call = await started.promise;
    const cancelled = new Promise<void>((resolve) => call.onCancel(resolve));
    call.write(utf8("on its way"));
    stream.cancel();
    await cancelled;
    assert.equal(call.write(utf8("late")), false);
    assert.equal(fixture.server.calls, 0);
  });
});

test("slow responses are built in time slices, so that the member can handle other work in between", async () => {
  const { port1, port2 } = new MessageChannel();
  const pending: (() => void)[] = [];
  let built = 0;
  const large: Method = {
    kind: "unary",
    path: "/large",
    handle: (_request, call, respond) => {
      const build = (): void => {
        built += 1;
        respond(null, utf8("done"));
      };
      pending.push(() => call.scheduleWork(build));
    },
  };
  const clock = { ...nodeClock, now: () => 5 * built };
  const server = new PortServer({ port: port2, clock, methods: [large], maxReceiveBytes: MAX_RECEIVE_BYTES });
  const channel = new PortChannel("embedded", port1, nodeClock);
  const responses = Array.from({ length: 10 }, () => channel.call(method("/large"), "", { timeoutMs: 5_000 }));
  while (pending.length < 10) await delay(1);
  for (const respond of pending) respond();
  assert.equal(built, 2);
  assert.deepEqual(await Promise.all(responses), Array(10).fill("done"));
  channel.close();
  await server.close(0);
  port1.close();
});

describe("closing the server", () => {
  test("lets calls in flight finish, and rejects new calls", async () => {
    const { port1, port2 } = new MessageChannel();
    const responders: (() => void)[] = [];
    const slow: Method = {
      kind: "unary",
      path: "/slow",
      handle: (_request, _call, respond) => responders.push(() => respond(null, utf8("done"))),
    };
    const server = new PortServer({
      port: port2,
      clock: nodeClock,
      methods: [slow],
      maxReceiveBytes: MAX_RECEIVE_BYTES,
    });
    const channel = new PortChannel("embedded", port1, nodeClock);
    const finished = channel.call(method("/slow"), "", { timeoutMs: 5_000 });
    while (responders.length === 0) await delay(1);
    const closed = server.close(60_000);
    const refused = await failed(channel.call(method("/slow"), "", { timeoutMs: 5_000 }));
    assert.equal(refused.code, "SERVER_STOPPED");
    for (const respond of responders) respond();
    assert.equal(await finished, "done");
    await closed;
    channel.close();
    port1.close();
  });

  test("cancels the remaining calls after the drain timeout", async () => {
    const { method: never, started } = silent();
    const { port1, port2 } = new MessageChannel();
    const server = new PortServer({
      port: port2,
      clock: nodeClock,
      methods: [never],
      maxReceiveBytes: MAX_RECEIVE_BYTES,
    });
    const channel = new PortChannel("embedded", port1, nodeClock);
    const interrupted = failed(channel.call(method("/silent"), "", { timeoutMs: 5_000 }));
    const call = await started;
    const portClosed = once(port1, "close");
    await server.close(5);
    assert.equal(call.cancelled, true);
    await portClosed;
    channel.fail(new Error("its thread ended"));
    assert.equal((await interrupted).code, "UNAVAILABLE");
  });
});
