/** What the task API checks before a call reaches a task, and what that costs. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { httpHandler, taskApi } from "../../../src/integrations/http/index.ts";
import { listen } from "../dashboard/mounted.ts";
import { callerOf, idle, q, refused, serve, TOKEN, working } from "./api-fixture.ts";

const LARGE = "x".repeat(100_000);
const WRONG = { authorization: `Bearer ${"0".repeat(64)}` };

async function bytesRead(t, run) {
  const mocks = ["range", "txn"].map((method) => t.mock.method(q.store, method).mock);
  await run();
  const responses = await Promise.all(mocks.flatMap(({ calls }) => calls.map(({ result }) => result)));
  for (const mock of mocks) mock.restore();
  return JSON.stringify(responses, (_, value) => (typeof value === "bigint" ? 0 : value)).length;
}

test("a wrong token reads no input, step or result, and an archive only once", async (t) => {
  const requested = Promise.withResolvers();
  const url = await listen(t, (request, response) => {
    if (request.method === "POST") requested.resolve(new Response(request).json());
    request.on("end", () => response.writeHead(202).end());
    if (request.method !== "POST") request.resume();
  });
  const job = httpHandler(url, { secrets: TOKEN, callback: { url: `${url}/tasks/large`, timeoutMs: 600_000 } });
  const handler = async (input, task) => {
    if (input === null) return await task.continueWith(LARGE);
    for (const name of ["a", "z"]) await task.step(name, () => LARGE);
    await job(null, task);
    throw new Error("keeps the whole archive");
  };
  const type = working(handler, { attempts: 1 }, "large");
  const { get, put, post } = await serve(t, type);
  const handle = await type.submit(null, { id: "t" });
  const right = { authorization: `Bearer ${(await requested.promise).callback.token}` };
  const guess = async () => {
    const paths = [...Array(10).fill("t/callback"), "none/callback", "t/cancel", "t/messages/m", "t/requests/m"];
    const others = [get("t", WRONG), get("t/streams/s", WRONG), put("t", {}, WRONG)];
    const replies = await Promise.all([...paths.map((path) => post(path, { result: 1 }, WRONG)), ...others]);
    for (const reply of replies) refused(reply, 401, /UNAUTHENTICATED/);
  };
  while ((await handle.status()).waitingFor === undefined);
  assert.ok((await bytesRead(t, guess)) < LARGE.length);
  refused(await post("t/callback", `{"result":${2n ** 60n}}`, right), 400, /as a string/);
  assert.equal((await post("t/callback", { result: 1 }, right)).duplicate, false);
  await assert.rejects(handle.result(), { code: "TASK_FAILED" });
  const first = await bytesRead(t, guess);
  assert.ok(first > LARGE.length && first < 4 * LARGE.length, `${first} bytes`);
  assert.ok((await bytesRead(t, guess)) < LARGE.length);
  assert.equal((await post("t/callback", { result: 1 }, right)).duplicate, true);
  await handle.remove();
  await (await type.submit(null, { id: "t", delayMs: 600_000 })).cancel();
  refused(await post("t/callback", { result: 1 }, right), 401, /UNAUTHENTICATED/);
});

test("an invalid message or request gets 400, starts no task and does not use up its ID", async (t) => {
  const messages = { add: z.object({ n: z.number() }) };
  const type = working(async (_, task) => (await task.receive("add")).n, { messages });
  const { get, post, outcome } = await serve(t, type);
  for (const path of ["t/messages/add", "t/requests/add"]) {
    for (const value of [null, undefined, { n: "1" }])
      refused(await post(path, { value, id: "a", start: {} }), 400, /"add" does not match the schema/);
    refused(await post(path, `{"id":"a","value":{"n":${2n ** 60n}}}`), 400, /as a string/);
  }
  assert.equal((await get("t")).status, 404);
  await post("t/messages/add", { value: { n: 1 }, id: "a", start: {} });
  assert.equal((await outcome("t")).result, 1);
});

test("authorize gets the query, and the second argument of fetch or else the request", async (t) => {
  const [type, context, seen] = [idle(), {}, []];
  await using api = taskApi({ types: [type], authorize: (access) => seen.push(access) < 0 });
  await callerOf("http://localhost", type.name, (request) => api.fetch(request, context)).get("t?token=a%2Bb");
  await callerOf("http://localhost", type.name, api.fetch).get("t");
  await callerOf(await listen(t, api), type.name).get("t");
  assert.equal(seen[0].query.get("token"), "a+b");
  assert.equal(seen[0].frameworkRequest, context);
  for (const at of [1, 2]) assert.equal(seen[at].frameworkRequest, seen[at].request);
});
