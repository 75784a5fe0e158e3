/** `nodeListener` as the server of any Fetch API handler, over real sockets. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, get } from "node:http";
import { Readable } from "node:stream";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { httpParticipant, nodeListener, participantHandler } from "../../../src/core.ts";
import { nodeClock } from "../../../src/shared/node/clock.ts";
import { MemoryDatabase, MemoryParticipant } from "../../../src/transactions/testing/memory-participant.ts";

async function listen(t, handler, middleware = (_response) => undefined): Promise<string> {
  const listener = nodeListener(handler);
  const server = createServer((request, response) => {
    middleware(response);
    listener(request, response);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${server.address().port}`;
}

function openStream() {
  const cancelled = Promise.withResolvers();
  let controller;
  const body = new ReadableStream({ start: (given) => void (controller = given), cancel: cancelled.resolve });
  return { body, controller, cancelled: cancelled.promise };
}

function warningsOf(t): () => string[] {
  const { mock } = t.mock.method(process, "emitWarning", () => undefined);
  return () => mock.calls.map((call) => call.arguments[0]);
}

test("the headers and each chunk are sent at once, and a disconnect cancels the body and aborts the signal", async (t) => {
  const { body, controller, cancelled } = openStream();
  let signal;
  const url = await listen(t, async (request) => (({ signal } = request), new Response(body)));
  const reader = (await fetch(url)).body.getReader();
  controller.enqueue(Buffer.from("first"));
  assert.equal(Buffer.from((await reader.read()).value).toString(), "first");
  assert.equal(signal.aborted, false);
  await reader.cancel();
  await cancelled;
  assert.equal(signal.aborted, true);
});

test("the signal of a request that was answered never aborts", async (t) => {
  for (const body of ["text", null]) {
    const closed = Promise.withResolvers();
    let signal;
    const handler = async (request) => (({ signal } = request), new Response(body));
    const url = await listen(t, handler, (response) => void response.on("close", closed.resolve));
    await (await fetch(url, { method: "POST", body: "unread" })).text();
    await closed.promise;
    assert.equal(signal.aborted, false);
  }
});

test("a handler that keeps only the signal learns of a disconnect, and its late body is cancelled", async (t) => {
  const [arrived, { body, cancelled }] = [Promise.withResolvers(), openStream()];
  const url = await listen(t, ({ signal }) => {
    arrived.resolve();
    return once(signal, "abort").then(() => new Response(body));
  });
  const sent = get(url).on("error", () => undefined);
  await arrived.promise;
  setFlagsFromString("--expose-gc");
  await sleep(1);
  runInNewContext("gc")();
  sent.destroy();
  await cancelled;
});

test("after a disconnect, the handler's abort gives no warning, but another error does", async (t) => {
  const warnings = warningsOf(t);
  for (const replace of [(error) => error, () => new RangeError("a bug of the handler")]) {
    const [arrived, failed] = [Promise.withResolvers(), Promise.withResolvers()];
    const url = await listen(t, async ({ signal }) => {
      arrived.resolve();
      throw await sleep(3_600_000, null, { signal }).catch(replace).finally(failed.resolve);
    });
    const sent = get(url).on("error", () => undefined);
    await arrived.promise;
    sent.destroy();
    await failed.promise;
    await sleep(1);
  }
  assert.equal(warnings().length, 1);
  assert.match(warnings()[0], /a bug of the handler/);
});

test("a body is read no faster than its caller, who still gets all of it", async (t) => {
  const [CHUNKS, chunk] = [1_000, new Uint8Array(64 * 1_024)];
  let [pulled, served] = [0, undefined];
  const pull = (controller) => {
    controller.enqueue(chunk);
    if (++pulled === CHUNKS) controller.close();
  };
  const handler = async () => new Response(new ReadableStream({ pull }));
  const [response] = await once(get(await listen(t, handler, (given) => void (served = given))), "response");
  for (let seen = -1; seen !== pulled || !served.writableNeedDrain; await sleep(20)) seen = pulled;
  assert.ok(pulled < CHUNKS, "the whole body was read into memory");
  assert.equal(await response.reduce((bytes, { length }) => bytes + length, 0), CHUNKS * chunk.length);
});

test("a body that fails is an error for the caller, and a warning", async (t) => {
  const [warnings, { body, controller }] = [warningsOf(t), openStream()];
  const response = await fetch(await listen(t, async () => new Response(body)));
  controller.enqueue(Buffer.from("half"));
  controller.error(new Error("the export failed"));
  await assert.rejects(response.text(), { name: "TypeError" });
  assert.match(warnings().join(), /the export failed/);
});

test("every cookie is sent, beside that of a middleware whose write() returns nothing", async (t) => {
  const headers = ["a=1; Expires=Wed, 01 Jan 2031 00:00:00 GMT", "b=2"].map((cookie) => ["set-cookie", cookie]);
  const middleware = (response) => {
    const write = response.setHeader("set-cookie", "first=0").write.bind(response);
    response.write = (chunk) => void write(chunk);
  };
  const response = await fetch(await listen(t, async () => new Response("text", { headers }), middleware));
  assert.deepEqual(response.headers.getSetCookie(), ["first=0", ...headers.map(([, cookie]) => cookie)]);
  assert.equal(await response.text(), "text");
});

test("HEAD cancels an endless body", async (t) => {
  const { body, cancelled } = openStream();
  const url = await listen(t, async () => new Response(body, { status: 201 }));
  assert.equal((await fetch(url, { method: "HEAD" })).status, 201);
  await cancelled;
});

test("the body may be a Node stream, as in a Response of node-fetch", async (t) => {
  const handler = async () => ({ status: 200, headers: new Headers(), body: Readable.from([Buffer.from("text")]) });
  assert.equal(await (await fetch(await listen(t, handler))).text(), "text");
});

test("a wrapped participant finishes a commit whose coordinator has disconnected", async (t) => {
  const secret = "correct horse battery staple";
  const participant = new MemoryParticipant(new MemoryDatabase("bank"), nodeClock);
  const [caller, committed] = [new AbortController(), Promise.withResolvers()];
  const begin = participant.begin.bind(participant);
  let signal;
  t.mock.method(participant, "begin", async (...args) => {
    const branch = await begin(...args);
    const commitAlone = branch.commitAlone.bind(branch);
    branch.commitAlone = async (call) => {
      caller.abort();
      await once(signal, "abort");
      committed.resolve(commitAlone(call));
      await committed.promise;
    };
    return branch;
  });
  const handler = participantHandler(participant, { secret, work: () => null });
  t.after(() => handler.close());
  const url = await listen(t, (request) => (({ signal } = request), handler(request)));
  const branch = await httpParticipant("bank", url, { secret }).begin("quorate-1", { timeoutMs: 30_000 });
  await branch.handle.call("debit", null);
  await assert.rejects(branch.commitAlone({ timeoutMs: 30_000, signal: caller.signal }));
  await assert.doesNotReject(committed.promise);
});
