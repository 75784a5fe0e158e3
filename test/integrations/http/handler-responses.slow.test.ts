/** What `httpHandler` sends, and what each response does to the task. */
import assert from "node:assert/strict";
import { createHash, createHmac } from "node:crypto";
import { once } from "node:events";
import { test } from "node:test";
import { structured } from "../../../src/client/codec/index.ts";
import { retryAfterMs } from "../../../src/integrations/http/handler/outcome.ts";
import { httpHandler } from "../../../src/integrations/http/index.ts";
import { endpoint, secrets, serve, until } from "./handler-fixture.ts";

test("the request carries the task, and is signed with the first secret", async (t) => {
  const { url, tasks } = await endpoint(t, (_, { request: { headers }, raw }) => {
    const digest = createHash("sha256").update(raw).digest("hex");
    const text = `v1\nPOST\ntask-v2\n/run?a=1\n${headers["quorate-timestamp"]}\n${headers["quorate-idempotency-key-v2"]}\n${digest}`;
    if ("quorate-signature" in headers || "quorate-idempotency-key" in headers) return [422];
    const isValid = headers["quorate-signature-v2"] === createHmac("sha256", secrets).update(text).digest("hex");
    return [200, { result: [headers["quorate-key"], isValid] }];
  });
  const list = [
    { id: "new", secret: secrets },
    { id: "old", secret: "x".repeat(16) },
  ];
  const handle = await serve(t, `${url}/run?a=1`, { http: { secrets: list } }).type.submit({ é: 1 }, { id: "订单 1" });
  assert.deepEqual(await handle.result(), ["new", true]);
  const [{ fence, ...task }] = tasks;
  assert.match(fence, /^\d+$/);
  assert.deepEqual(task, { id: "订单 1", attempt: 1, input: { é: 1 } });
});

test("the response selects a result, a retry or a final failure", async (t) => {
  const { url, tasks } = await endpoint(t, ({ input }) => input);
  const { run } = serve(t, url, { attempts: 2, http: { maxResponseBytes: 5_000 } });
  assert.deepEqual(
    [await run([201, { result: false }]), await run([200, { result: null }]), await run([204])],
    [false, null, null],
  );
  for (const [response, runs, message] of [
    [[500, "out of memory"], 2, /500: out of memory/],
    [[500, "x".repeat(6_000)], 2, /500/],
    [[408], 2, /408/],
    [[200, "<h1>It works</h1>"], 2, /not with the JSON/],
    [[200, { ok: true }], 2, /not with the JSON/],
    [[422, "no such file"], 1, /422: no such file/],
    [[200, { result: { "$quorate.text": "a" } }], 1, /reserved for codecs/],
    [[200, { result: null, error: "no disk" }], 1, /200 and an error: .*no disk/],
    [[200, { error: { code: 1 } }], 1, /200 and an error/],
    [[200, '{"error":"late","ns":1798687437123456789}'], 1, /200 and an error: .*late/],
    [[202], 1, /set the option callback/],
    [[200, '{"result":9007199254740993}'], 1, /write it as a string/],
    [[200, { result: "x".repeat(5_000) }], 1, /more than 5000 bytes/],
  ]) {
    tasks.length = 0;
    await assert.rejects(run(response), { code: "TASK_FAILED", message });
    assert.equal(tasks.length, runs, message.source);
  }
});

test("an oversized response is not read to its end", async (t) => {
  const { url } = await endpoint(t, (_, { response }) => void response.write("x".repeat(2 << 20)));
  await assert.rejects(serve(t, url).run(), /raise maxResponseBytes/);
});

for (const status of [429, 503]) {
  test(`${status} with Retry-After snoozes the task without using its attempt`, async (t) => {
    const { url, tasks } = await endpoint(t, () =>
      tasks.length > 1 ? [204] : [status, "", { "retry-after": "3600" }],
    );
    const earliest = Date.now() + 3_599_000;
    const { type, worker } = serve(t, url);
    const handle = await type.submit();
    await until("it is snoozed", async () => assert.ok((await handle.status({ details: true })).dueAt >= earliest));
    // A new handler does not know of the outage.
    await worker.drain();
    serve(t, url, { name: type.name });
    await handle.reschedule({ delayMs: 0 });
    await handle.result();
    assert.deepEqual(
      tasks.map(({ attempt }) => attempt),
      [1, 1],
    );
  });
}

test("Retry-After holds seconds or a date, and is bounded", (t) => {
  t.mock.method(Date, "now", () => Date.UTC(2030, 0, 1));
  const dates = ["Tue, 01 Jan 2030 00:01:00 GMT", "Tuesday, 01-Jan-30 00:01:00 GMT", "Tue Jan  1 00:01:00 2030"];
  for (const date of dates) assert.equal(retryAfterMs(date), 60_000);
  assert.deepEqual(
    ["2", "0", "9".repeat(400), "-1", "soon", undefined].map(retryAfterMs),
    [2_000, 100, 86_400_000, 5_000, 5_000, 5_000],
  );
});

test("the timeout covers a body that never ends", async (t) => {
  const { url } = await endpoint(t, (_, { response }) => void response.write("{"));
  await assert.rejects(serve(t, url, { http: { timeoutMs: 300 } }).run(), /no response within 300 ms: raise timeoutMs/);
});

test("a cancellation closes the request", async (t) => {
  const started = Promise.withResolvers();
  const { url } = await endpoint(t, (_, { response }) => started.resolve(response));
  const handle = await serve(t, url, { http: { timeoutMs: 3_600_000 } }).type.submit();
  const response = await started.promise;
  await Promise.all([once(response, "close"), handle.cancel()]);
  await assert.rejects(handle.result(), { code: "TASK_CANCELLED" });
});

test("the endpoint gets decoded input, and none that JSON would damage", async (t) => {
  const { url, tasks } = await endpoint(t, ({ input }) => [200, { result: input }]);
  const { run } = serve(t, url, { codec: structured(), attempts: 3 });
  assert.deepEqual(await run({ at: new Date(0) }), { at: "1970-01-01T00:00:00.000Z" });
  for (const value of [1n, new Map([[1, 2]]), Number.NaN, new Uint8Array(1)]) {
    await assert.rejects(run({ value }), /JSON cannot carry the input \(.* at \.value\)/);
  }
  assert.equal(tasks.length, 1);
});

test("invalid arguments are refused at once", async (t) => {
  const { url } = await endpoint(t, () => [204]);
  for (const [target, options, message] of [
    ["localhost:8000", { secrets }, /not an HTTP URL/],
    [() => url, { secrets }, /not an HTTP URL/],
    [url, undefined, /secrets/],
    [url, { secrets: "short" }, /too short/],
    [url, { secrets, timeoutMs: 2 ** 31 }, /timeoutMs/],
    [url, { secrets, timeout: 5 }, /timeout/],
    [url, { secrets, callback: { url, timeoutMs: 1 } }, /must end with \/tasks\/<type>/],
    [url, { secrets, callback: { url: `${url}/tasks/a` } }, /timeoutMs/],
  ]) {
    assert.throws(() => httpHandler(target, options), { code: "INVALID_ARGUMENT", message });
  }
});
