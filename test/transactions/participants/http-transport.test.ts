/** The two ways in which `nodeListener` calls a handler, and the timer of a coordinator's request, over real sockets. */
import assert from "node:assert/strict";
import { getEventListeners, once } from "node:events";
import { createServer, request } from "node:http";
import { test } from "node:test";
import { httpParticipant, nodeListener, participantHandler } from "../../../src/core.ts";
import { nodeClock } from "../../../src/shared/node/clock.ts";
import { MemoryDatabase, MemoryParticipant } from "../../../src/transactions/testing/memory-participant.ts";

const secret = "correct horse battery staple";
const CALL = { timeoutMs: 30_000 };

async function listen(t, listener): Promise<string> {
  const server = createServer(listener).listen(0, "127.0.0.1");
  await once(server, "listening");
  t.after(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${(server.address() as { port: number }).port}/tx`;
}

function echoHandler(t) {
  const participant = new MemoryParticipant(new MemoryDatabase("bank"), nodeClock);
  const handler = participantHandler(participant, {
    secret,
    basePath: "/tx",
    maxBytes: 200_000,
    work: (_, { body }) => body,
  });
  t.after(() => handler.close());
  return handler;
}

/** Returns the URL and options of a signed request, without sending it. */
async function signedRequest(url: string, options = {}) {
  let sent;
  const capture = async (to, init) => {
    sent = [to, init];
    return new Response(null, { status: 400 });
  };
  await assert.rejects(httpParticipant("bank", url, { secret, fetch: capture, ...options }).inDoubt(CALL));
  return sent;
}

test("an unwrapped handler is called without a Request, and echoes bodies on both sides of 64 KiB", async (t) => {
  const url = await listen(t, nodeListener(echoHandler(t)));
  const streams = t.mock.method(ReadableStream, "from");
  const branch = await httpParticipant("bank", url, { secret }).begin("quorate-1", CALL);
  for (const body of ["ü€😀", "€".repeat(50_000)]) assert.equal(await branch.handle.call("echo", body), body);
  assert.equal(streams.mock.callCount(), 0);
});

test("middleware gets a Request and can refuse it, even if it has the handler's properties", async (t) => {
  const handler = echoHandler(t);
  const seen: unknown[] = [];
  const guarded = (request) => {
    seen.push(request);
    return Promise.resolve(new Response(null, { status: 403 }));
  };
  const copy = Object.defineProperties(guarded, Object.getOwnPropertyDescriptors(handler));
  for (const wrapper of [copy, new Proxy(handler, { apply: (_target, _this, [request]) => guarded(request) })]) {
    const url = await listen(t, nodeListener(wrapper));
    await assert.rejects(httpParticipant("bank", url, { secret }).inDoubt(CALL), /HTTP status 403/);
    assert.ok(seen.pop() instanceof Request);
  }
});

test("a wrapped and an unwrapped handler respond alike to valid and invalid requests", async (t) => {
  const handler = echoHandler(t);
  const plain = await listen(t, nodeListener(handler));
  const wrapped = await listen(
    t,
    nodeListener((request) => handler(request)),
  );
  const [, valid] = await signedRequest(plain);
  const [, otherSecret] = await signedRequest(plain, { secret: "another secret, long enough" });
  const large = new Uint8Array(300_000);
  const cases = [
    [200, "/in-doubt", () => valid],
    [401, "/in-doubt", () => otherSecret],
    [401, "/in-doubt", () => ({ ...valid, body: "{ }" })],
    [401, "/in-doubt", () => ({ ...valid, headers: {} })],
    [401, "/in-doubt", () => ({ ...valid, headers: { ...valid.headers, "quorate-signature": "abc" } })],
    [401, "/other", () => valid],
    [404, "/in-doubt?a=1", () => valid],
    [404, "/in-doubt", () => ({ headers: valid.headers })],
    [413, "/in-doubt", () => ({ ...valid, body: large })],
    [413, "/in-doubt", () => ({ ...valid, body: new Blob([large]).stream(), duplex: "half" })],
  ] as const;
  for (const [status, path, init] of cases) {
    const respond = async (url: string) => {
      const response = await fetch(url + path, init());
      const headers = ["content-type", "quorate-key", "quorate-signature"].map((name) => response.headers.get(name));
      return { status: response.status, headers, body: await response.text() };
    };
    const response = await respond(plain);
    assert.equal(response.status, status, response.body);
    assert.deepEqual(response, await respond(wrapped));
  }
});

test("an attempt times out while the response's body stalls, and the retry succeeds", async (t) => {
  const listener = nodeListener(echoHandler(t));
  let requests = 0;
  const url = await listen(t, (request, response) => {
    if (requests++ === 0) response.writeHead(200, { "content-length": 9 }).write("{");
    else listener(request, response);
  });
  assert.deepEqual(await httpParticipant("bank", url, { secret, attemptTimeoutMs: 300 }).inDoubt(CALL), []);
  assert.ok(requests >= 2);
});

test("a caller's signal cancels a request, and keeps no listener after any outcome", async (t) => {
  const caller = new AbortController();
  const call = { ...CALL, signal: caller.signal };
  const inDoubt = async (listener, options = {}) =>
    await httpParticipant("bank", await listen(t, listener), { secret, ...options }).inDoubt(call);
  await inDoubt(nodeListener(echoHandler(t)));
  const large = (_, response) => response.end("x".repeat(100_000));
  await assert.rejects(inDoubt(large, { maxBytes: 1_000 }), { code: "RESPONSE_TOO_LARGE" });
  const reason = new Error("stop");
  const cancelling = inDoubt(() => caller.abort(reason), { attemptTimeoutMs: 3_600_000 });
  await assert.rejects(cancelling, (error) => error === reason);
  assert.deepEqual(getEventListeners(caller.signal, "abort"), []);
});

test("nodeListener reports its handler's error, but not a sender's disconnection", async (t) => {
  const warnings = t.mock.method(process, "emitWarning", () => undefined);
  const [reading, failed] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const handler = async (request: Request) => {
    if (request.method === "GET") throw new RangeError("no such room");
    reading.resolve();
    return new Response(await request.text().finally(failed.resolve));
  };
  const url = await listen(t, nodeListener(handler));
  const upload = request(url, { method: "POST", headers: { "content-length": 9 } }).on("error", () => undefined);
  upload.write("{");
  await reading.promise;
  upload.destroy();
  await failed.promise;
  await assert.rejects(fetch(url), { message: "fetch failed" });
  const reported = warnings.mock.calls.filter((call) => call.arguments[1]?.code === "QUORATE_LISTENER_ERROR");
  assert.equal(reported.length, 1);
  assert.match(reported[0].arguments[0], /RangeError: no such room\n.*http-transport/);
});
