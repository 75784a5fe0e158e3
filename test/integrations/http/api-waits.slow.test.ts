/** Long polls and streams: resuming, slow readers, disconnects, their bound, and shutdown. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { get as rawGet } from "node:http";
import { test } from "node:test";
import { structured } from "../../../src/client/codec/index.ts";
import { GrpcStatus, QuorateError } from "../../../src/errors.ts";
import { taskApi } from "../../../src/integrations/http/index.ts";
import { eventually } from "../../support/eventually.ts";
import { listen } from "../dashboard/mounted.ts";
import { allEvents, callerOf, eventsOf, HEADERS, idle, refused, serve, TOKEN, working } from "./api-fixture.ts";

const DAY = 86_400_000;
const END = { id: "end", error: null };
const until = (check) => eventually("the condition", check, { withinMs: 20_000, everyMs: 5 });

/** Replaces methods of the handles that the API uses. */
function withHandles(type, methodsFor) {
  const handle = type.handle.bind(type);
  const replaced = (id) => Object.assign(handle(id).lenient(), methodsFor(handle(id).lenient()));
  return Object.assign(type, { handle: (id) => ({ lenient: () => replaced(id) }) });
}

/** Returns a type without a worker, and the signals of the waits for its results. */
function observed() {
  const waits = [];
  const type = withHandles(idle(), (real) => ({ result: (call) => waits.push(call.signal) && real.result(call) }));
  return { type, waits };
}

test("a wait ends at maxWaitMs with the current status", async (t) => {
  const { put, get } = await serve(t, idle(), { maxWaitMs: 20 });
  await put("a");
  assert.partialDeepStrictEqual(await get(`a?waitMs=${DAY}`), { status: 200, state: "waiting", error: null });
});

test("a stream has heartbeats, and resumes after Last-Event-ID", async (t) => {
  const type = working(async (_, task) => {
    await task.append("s", "a\n\nid: 9\r");
    await task.append("s", await task.receive("go"));
  });
  const { put, post, open, get } = await serve(t, type, { heartbeatMs: 5 });
  refused(await get("a/streams/s"), 404, /TASK_UNKNOWN/);
  await put("a");
  const [entries, response] = [[], await open("a/streams/s")];
  let heartbeats = 0;
  for await (const event of eventsOf(response)) {
    if (event !== null) entries.push(event);
    else if (entries.length === 1 && ++heartbeats === 3) await post("a/messages/go", {});
  }
  assert.deepEqual(entries, [{ id: "1", offset: 1, value: "a\n\nid: 9\r" }, { id: "2", offset: 2, value: null }, END]);
  const resume = (id) => open("a/streams/s?after=0", { headers: { "last-event-id": id } });
  assert.deepEqual(await allEvents(await resume("1")), entries.slice(1));
  assert.deepEqual(await allEvents(await open("a/streams/s?after=2")), [END]);
  assert.match((await allEvents(await resume("3")))[0].error.message, /ends at 2/);
  assert.equal((await resume("end")).status, 204);
  assert.equal((await resume("1e0")).status, 400);
});

test("the last event says why a stream has ended, unless the reader should reconnect", async (t) => {
  const circular = [];
  circular.push(circular);
  const handler = async (_, task) => {
    for (const value of [1n, circular, 3]) await task.append("s", value);
    throw new Error("no paper");
  };
  const { put, open } = await serve(t, working(handler, { attempts: 1, codec: structured() }));
  await put("a");
  const read = async (path) => (await allEvents(await open(path))).map(({ value, error }) => value ?? error.code);
  assert.deepEqual(await read("a/streams/s"), ["1", "NOT_JSON"]);
  assert.deepEqual(await read("a/streams/s?after=2"), [3, "TASK_FAILED"]);

  async function* stream() {
    yield { offset: 1, value: 1 };
    throw new QuorateError("NO_LEADER", GrpcStatus.unavailable, "no leader");
  }
  const interrupted = await serve(
    t,
    withHandles(idle(), () => ({ stream })),
  );
  await interrupted.put("a");
  assert.deepEqual(await allEvents(await interrupted.open("a/streams/s")), [{ id: "1", offset: 1, value: 1 }]);
});

for (const adapter of ["node", "fetch"]) {
  const start = async (t, type, options) => {
    const served = await serve(t, type, { maxWaitMs: DAY, timeoutMs: DAY, heartbeatMs: DAY, ...options });
    await served.put("a");
    // A `Request` that is garbage-collected no longer follows its signal.
    const requests = [];
    const send = (request) => requests.push(request) && (adapter === "node" ? fetch : served.api.fetch)(request);
    return { ...served, ...callerOf(served.origin, type.name, send) };
  };

  test(`${adapter}: open waits are bounded, and a disconnect frees its slot`, async (t) => {
    const { type, waits } = observed();
    const { open, get } = await start(t, type, { maxWaits: 1 });
    const caller = new AbortController();
    const waiting = Promise.allSettled([open(`a?waitMs=${DAY}`, { signal: caller.signal })]);
    await until(() => assert.equal(waits.length, 1));
    refused(await get("a/streams/s"), 429, /TOO_MANY_REQUESTS/);
    assert.equal((await get("a")).status, 200);
    caller.abort();
    await waiting;
    await until(() => assert.ok(waits[0].aborted));
    const stream = await open("a/streams/s");
    assert.equal((await open("a?waitMs=1")).headers.get("retry-after"), "1");
    await stream.body.cancel();
    await until(async () => assert.equal((await get("a?waitMs=1")).state, "waiting"));
  });

  test(`${adapter}: close() answers waits, ends streams and refuses new calls`, async (t) => {
    const { type, waits } = observed();
    const { api, open, get, put } = await start(t, type);
    const [waiting, events] = [get(`a?waitMs=${DAY}`), allEvents(await open("a/streams/s"))];
    await until(() => assert.equal(waits.length, 1));
    await api.close();
    assert.equal((await waiting).state, "waiting");
    assert.deepEqual(await events, []);
    refused(await put("b"), 503, /shutting down/);
  });
}

test("a reader that stalls stops the reading of entries, and is disconnected", async (t) => {
  const [ended, closed] = [Promise.withResolvers(), Promise.withResolvers()];
  async function* stream() {
    let offset = 0;
    try {
      while (offset < 1_000) yield { offset: ++offset, value: "x".repeat(250_000) };
    } finally {
      ended.resolve(offset);
    }
  }
  const type = withHandles(idle(), () => ({ stream, status: async () => ({}) }));
  const api = taskApi({ types: [type], authorize: TOKEN, timeoutMs: 200 });
  const origin = await listen(t, (request, response) => api(request, response.on("close", closed.resolve)));
  const [response] = await once(rawGet(`${origin}/tasks/${type.name}/a/streams/s`, { headers: HEADERS }), "response");
  t.after(() => response.destroy());
  assert.ok((await ended.promise) < 500);
  await closed.promise;
});

test("submissions that outlast their requests are bounded", async () => {
  const [outage, submitted] = [Promise.withResolvers(), []];
  const type = Object.assign(idle(), { submit: (input) => submitted.push(input) && outage.promise });
  const api = taskApi({ types: [type], authorize: TOKEN, timeoutMs: 5 });
  const { put } = callerOf("http://localhost", type.name, api.fetch);
  for (let round = 0; round < 11; round++) await Promise.all(Array.from({ length: 100 }, () => put("a")));
  assert.equal(submitted.length, 1_000);
  outage.resolve({ duplicate: false });
  await until(async () => assert.equal((await put("a")).status, 201));
});

test("with follow=false, a stream ends at its present last entry, whatever the task's state", async (t) => {
  const type = working(async (_, task) => {
    for (const value of ["a", "b"]) await task.append("log", value);
    await task.receive("never");
  });
  const { open, get } = await serve(t, type);
  const handle = await type.submit(null, { id: "1" });
  for await (const { offset } of handle.stream("log")) if (offset === 2) break;
  const read = async (path, headers = {}) =>
    (await allEvents(await open(`1/streams/${path}`, { headers }))).map(
      ({ value, error }) => value ?? error?.code ?? error,
    );
  assert.deepEqual(await read("log?follow=false"), ["a", "b", null]);
  assert.deepEqual(await read("log?follow=false", { "last-event-id": "1" }), ["b", null]);
  assert.deepEqual(await read("other?follow=false"), [null]);
  await handle.cancel();
  assert.deepEqual(await read("log?follow=true"), ["a", "b", "TASK_CANCELLED"]);
  assert.deepEqual(await read("log?follow=false&after=1"), ["b", null]);
  refused(await get("1/streams/log?follow=0"), 400, /follow is "0": send true or false/);
});
