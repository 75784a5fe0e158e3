/** Submitting, reading, cancelling and sending over HTTP. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { get as rawGet } from "node:http";
import { connect } from "node:net";
import { text as readText } from "node:stream/consumers";
import { test } from "node:test";
import { promisify } from "node:util";
import { z } from "zod";
import { structured } from "../../../src/client/codec/index.ts";
import { GrpcStatus, QuorateError } from "../../../src/errors.ts";
import { encrypted } from "../../../src/integrations/encryption/index.ts";
import { taskApi } from "../../../src/integrations/http/index.ts";
import { COUNTS, GROUP, startJob } from "../../workflows/groups/shown.ts";
import { callerOf, HEADERS, idle, q, refused, serve, TOKEN, working } from "./api-fixture.ts";

test("the API does not start without authorization, or with unclear options", () => {
  const types = [idle()];
  for (const authorize of [undefined, null, "", true, false, [], [undefined], "hunter2", `${TOKEN}\n`, {}])
    assert.throws(() => taskApi({ types, authorize }), /authorize is not valid \(\w+, not shown\)/);
  for (const wrong of [{ types: [] }, { types: ["a"] }, { types: [...types, ...types] }, { cors: 1 }, { maxWaits: 0 }])
    assert.throws(() => taskApi({ types, authorize: TOKEN, ...wrong }), { code: "INVALID_ARGUMENT" });
});

test("every route needs a token, and only the listed types exist", async (t) => {
  const [type, hidden] = [idle(), idle()];
  await hidden.submit(1, { id: "a" });
  const { origin, put } = await serve(t, type, { authorize: ["the-previous-token", TOKEN] });
  const { paths } = await (await fetch(`${origin}/openapi.json`)).json();
  for (const [path, operations] of Object.entries(paths)) {
    if (path.endsWith("/callback")) continue;
    for (const method of Object.keys(operations)) {
      for (const authorization of ["", "Bearer", `Bearer ${TOKEN}x`, TOKEN])
        assert.equal((await fetch(origin + path, { method, headers: { authorization } })).status, 401);
    }
  }
  assert.equal((await put("a", {}, { authorization: "bearer the-previous-token" })).status, 201);
  for (const name of [hidden.name, "__proto__"]) refused(await callerOf(origin, name).get("a"), 404, /^NOT_FOUND/);
});

test("a submission and a start have labels, unless they are invalid or the server replaces them", async (t) => {
  const [type, labels] = [idle(), { customer: "c42" }];
  const { put, post } = await serve(t, type);
  assert.equal((await put("a", { labels })).status, 201);
  assert.equal((await post("b/messages/m", { start: { labels } })).status, 200);
  for (const wrong of [null, [], "c42", { customer: 42 }, { customer: "" }, { "a b": "c" }, { a: "é".repeat(65) }])
    refused(await put("c", { labels: wrong }), 400, /body\.labels/);
  const own = await serve(t, type, { submitOptions: () => ({ labels: { customer: "own" } }) });
  await own.put("d", { labels });
  assert.deepEqual(await Array.fromAsync(type.list({ labels }), ({ id }) => id), ["a", "b"]);
});

test("a function authorizes each operation, and a start as a submission", async (t) => {
  const [type, seen] = [idle(), []];
  const authorize = async ({ operation, type, id, name, headers }) => {
    seen.push([operation, type, id, name]);
    return headers.get("may")?.includes(operation);
  };
  const { post, get } = await serve(t, type, { authorize });
  refused(await post("a%2Fb/messages/m", { start: {} }, { may: "send" }), 403, /submit is not allowed/);
  assert.deepEqual(seen, [
    ["send", type.name, "a/b", "m"],
    ["submit", type.name, "a/b", "m"],
  ]);
  refused(await get("a%2Fb"), 403, /PERMISSION_DENIED/);
  refused(await get("a%2Fb", { may: "status" }), 404, /TASK_UNKNOWN/);
  assert.equal((await post("a/messages/m", { start: {} }, { may: "send submit" })).status, 200);
  const form = { may: "cancel", authorization: "", "content-type": "text/plain", "sec-fetch-site": "cross-site" };
  refused(await post("a/cancel", "", form), 403, /another origin/);
});

test("the server's own errors are logged, and not sent", async (t) => {
  const warnings = t.mock.method(process, "emitWarning", () => undefined);
  const failing = (code, status) => () => Promise.reject(new QuorateError(code, status, "at secret-host"));
  const broken = (submit) => Object.assign(idle(), { submit });
  for (const [type, options, status, logged] of [
    [idle(), { authorize: failing("INVALID_ARGUMENT", GrpcStatus.invalidArgument) }, 500, /secret-host/],
    [idle(), { authorize: () => ({ allowed: false }) }, 500, /return true or false/],
    [idle(), { submitOptions: () => undefined }, 500, /return an object/],
    [idle({ schema: z.any().refine(() => assert.fail("secret-host")) }), {}, 500, /secret-host/],
    [broken(failing("PERMISSION_DENIED", GrpcStatus.permissionDenied)), {}, 500, /secret-host/],
    [broken(failing("NO_LEADER", GrpcStatus.unavailable)), {}, 503, /secret-host/],
    [broken(() => new Promise(() => undefined)), { timeoutMs: 20 }, 503, /20 ms/],
  ]) {
    warnings.mock.resetCalls();
    refused(await (await serve(t, type, options)).put("a"), status, /^(INTERNAL|UNAVAILABLE)(?!.*secret)/);
    assert.match(warnings.mock.calls.map((call) => call.arguments[0]).join(), logged);
  }
});

test("types and IDs may contain any character", async (t) => {
  const type = working((_, task) => task.id, {}, "mail/v1.2 ü");
  const { put, outcome, origin, url } = await serve(t, type);
  for (const id of [
    "a/b",
    "a%2Fb",
    "a/cancel",
    "../x",
    "...",
    "a.json",
    "a b+c?d#e",
    "日本😀",
    "\0\n",
    "é".repeat(512),
  ]) {
    assert.deepEqual(await put(encodeURIComponent(id)), { status: 201, type: type.name, id, duplicate: false });
    assert.equal((await outcome(encodeURIComponent(id))).result, id);
  }
  refused(await put("x".repeat(513)), 400, /512/);
  refused(await put("%ff"), 400, /percent-encode/);
  refused(await put("a/b"), 404, /%2F/);
  const [response] = await once(
    rawGet(origin, { path: `${new URL(url).pathname}%2E%2E`, headers: HEADERS }),
    "response",
  );
  assert.equal(response.resume().statusCode, 400);
});

test("repeated submissions make one task with the first input, also when the backlog is full", async (t) => {
  const type = idle({ maxLength: 1 });
  const { put, post, outcome } = await serve(t, type);
  const replies = await Promise.all(Array.from({ length: 8 }, () => put("a", { input: 1 })));
  assert.deepEqual(
    replies.map(({ status }) => status).filter((status) => status !== 200),
    [201],
  );
  assert.equal((await put("a", { input: 2 })).duplicate, true);
  refused(await put("b"), 429, /QUEUE_FULL/);
  refused(await post("b/messages/m", { start: {} }), 429, /QUEUE_FULL/);
  type.work((input) => input);
  const done = { status: 200, type: type.name, id: "a", state: "done", attempts: 1, result: 1, error: null };
  assert.deepEqual(await outcome("a"), done);
  assert.equal((await put("a", { input: 3 })).duplicate, true);
  assert.deepEqual(await outcome("a"), done);
});

test("an invalid request submits nothing", async (t) => {
  const type = idle({ schema: z.object({ n: z.number() }) });
  const { put, post, get } = await serve(t, type, { maxBodyBytes: 1_000 });
  for (const [body, pattern] of [
    [{ input: { n: "1" } }, /schema: n:/],
    ...["n", "attempts", "after", "id", "timeoutMs"].map((field) => [{ [field]: 1 }, /unknown field/]),
    ...["1", 10, 0.5, null].map((priority) => [{ priority }, /0 to 9/]),
    ...["null", "[]", "1"].map((text) => [text, /send an object/]),
    ...["", "{", Buffer.from('{"input":"\xff"}', "latin1")].map((text) => [text, /not valid JSON/]),
    ...["9007199254740993", "-9007199254740993", "1e999"].map((n) => [`{"input":{"n":${n}}}`, /as a string/]),
    [`{"input":${"[".repeat(200)}${"]".repeat(200)}}`, /128 levels/],
    [{ input: { "$quorate.text": "devalue:[1]" } }, /reserved/],
    [{ input: { n: 1 }, key: "\ud800" }, /surrogate/],
  ])
    refused(await put("a", body), 400, pattern);
  refused(await post("a/messages/m", { start: { input: 1 } }), 400, /schema/);
  refused(await put("a", {}, { "content-type": "text/plain" }), 415, /application\/json/);
  const large = JSON.stringify({ input: "x".repeat(2_000_000) });
  for (const body of [large, new Blob([large]).stream()]) refused(await put("a", body), 413, /1000 bytes/);
  for (const query of ["wait=1", "waitMs=-1", "waitMs=", "waitMs=1&waitMs=1"])
    refused(await get(`a?${query}`), 400, /waitMs/);
  refused(await post("a"), 405, /PUT, GET/);
  refused(await get("a"), 404, /TASK_UNKNOWN/);
});

test("a client that reads only after its upload learns why that was refused", async (t) => {
  const { port, pathname } = new URL((await serve(t, idle())).url);
  const body = "x".repeat(12_000_000);
  const headers = Object.entries({ ...HEADERS, host: "localhost", connection: "close", "content-length": body.length });
  const lines = [`PUT ${pathname}a HTTP/1.1`, ...headers.map((header) => header.join(": ")), "", body];
  const socket = connect(Number(port), "127.0.0.1").pause();
  await promisify(socket.write.bind(socket))(lines.join("\r\n"));
  assert.match(await readText(socket), /^HTTP\/1.1 413 .*REQUEST_TOO_LARGE/s);
});

test("the caller's submit options apply, unless the server replaces them", async (t) => {
  const type = idle();
  await (await serve(t, type)).put("a", { delayMs: 3_600_000 });
  const { put, post } = await serve(t, type, { submitOptions: (_, { id }) => ({ key: id }) });
  await put("b", { delayMs: 3_600_000 });
  await post("c/messages/m", { start: {} });
  const stages = await Promise.all(["a", "b", "c"].map(async (id) => (await type.handle(id).status()).stage));
  assert.deepEqual(stages, ["delayed", "blockedByKey", "blockedByKey"]);
});

test("a result is sent whole, or not at all", async (t) => {
  t.mock.method(process, "emitWarning", () => undefined);
  const circular = new Map();
  const values = {
    rich: [
      2n ** 64n,
      new Date(0),
      Buffer.from("hi"),
      new Map([[1, new Set([2])]]),
      Number.NaN,
      /a/g,
      Int16Array.of(-1),
    ],
    shared: Array(20_000).fill({ a: 1 }),
    circular: circular.set(1, circular),
    expanding: Array(1_000).fill(Array(1_000).fill("x".repeat(1_000))),
    large: "x".repeat(15 * 2 ** 20),
  };
  const { put, outcome } = await serve(
    t,
    working((_, { id }) => values[id], { codec: structured() }),
  );
  for (const id of [...Object.keys(values), "nothing"]) await put(id);
  const rich = ["18446744073709551616", "1970-01-01T00:00:00.000Z", "aGk=", [[1, [2]]], "NaN", "/a/g", [-1]];
  for (const [id, result] of Object.entries({ rich, shared: values.shared, nothing: null }))
    assert.deepEqual((await outcome(id)).result, result);
  for (const [id, code] of Object.entries({
    circular: "NOT_JSON",
    expanding: "NOT_JSON",
    large: "RESULT_NOT_STORED",
  })) {
    const { state, result, error } = await outcome(id);
    assert.deepEqual([state, result, error.code], ["done", undefined, code]);
  }
  const other = await serve(
    t,
    working(() => 1, { codec: { encode: String, decode: () => assert.fail("no") } }),
  );
  await other.put("a");
  const { result, error } = await other.outcome("a");
  assert.deepEqual([result, error.code], [undefined, "INTERNAL"]);
});

test("an error in a result is sent as its fields", async (t) => {
  const reason = Object.assign(new RangeError("too many"), { code: "LIMIT", max: 2n });
  const { put, outcome } = await serve(
    t,
    working(() => Promise.allSettled([Promise.reject(reason)])),
  );
  await put("a");
  assert.deepEqual((await outcome("a")).result, [
    { status: "rejected", reason: { name: "RangeError", message: "too many", code: "LIMIT", max: "2" } },
  ]);
});

test("messages, failures and cancellations", async (t) => {
  const type = working(async (_, task) => Promise.reject(new Error(await task.receive("a/b"))), { attempts: 1 });
  const { put, post, outcome } = await serve(t, type);
  refused(await post("a/messages/m", {}), 404, /TASK_UNKNOWN/);
  refused(await post("a/cancel"), 404, /TASK_UNKNOWN/);
  for (const duplicate of [false, true])
    assert.deepEqual(await post("a/messages/a%2Fb", { value: "no stock", id: "1", start: {} }), {
      status: 200,
      duplicate,
    });
  assert.deepEqual((await outcome("a")).error, { code: "TASK_FAILED", message: "Error: no stock" });
  refused(await post("a/messages/m", {}), 409, /TASK_FINISHED/);
  await put("b");
  refused(await post("b/messages/quorate%2Ecallback", {}), 400, /reserved/);
  refused(await post("b/messages/m", { id: "quorate.1" }), 400, /reserved/);
  refused(await post("b/messages/m", { value: "x".repeat(300_000) }), 400, /limit/);
  assert.equal((await post("b/cancel")).cancelled, true);
  assert.equal((await outcome("b")).error.code, "TASK_CANCELLED");
  assert.equal((await post("b/cancel")).cancelled, false);
});

test("an encrypted type's results and errors are sent decrypted", async (t) => {
  const codec = encrypted({ keys: [{ id: "one", secret: Buffer.from(crypto.getRandomValues(new Uint8Array(32))) }] });
  const type = working((input, { id }) => (id === "a" ? input : Promise.reject(new Error(input))), {
    codec,
    attempts: 1,
  });
  const { put, outcome } = await serve(t, type);
  for (const id of ["a", "b"]) await put(id, { input: "secret" });
  assert.equal((await outcome("a")).result, "secret");
  assert.equal((await outcome("b")).error.message, "Error: secret");
});

test("a status has the names and counts of the task's groups, and nothing else of their members", async (t) => {
  const { row, imports } = await startJob(q);
  const api = await serve(t, imports);
  const groupOf = ({ groups }) => groups.find(({ name }) => name === GROUP);
  assert.deepEqual(groupOf(await api.get("job")), { name: GROUP, ...COUNTS });
  await row.cancelAll();
  assert.deepEqual(groupOf(await api.outcome("job")), { name: GROUP, ...COUNTS, unfinished: 0, cancelled: 4 });
});
