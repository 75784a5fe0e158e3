/** Mounts the task API in node:http, as a Fetch handler, and in the Express and Fastify of tools/. */
import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { join } from "node:path";
import { test } from "node:test";
import { taskApi } from "../../../src/integrations/http/index.ts";
import { missing } from "../../support/programs.ts";
import { listen } from "../dashboard/mounted.ts";
import { callerOf, eventsOf, refused, TOKEN, working } from "./api-fixture.ts";

const load = createRequire(import.meta.url);
const pathOf = (name) => join(import.meta.dirname, "../../../tools/node_modules", name);
const probe = ["ls", pathOf("express"), pathOf("fastify")];
const skip = missing({ name: "Express or Fastify", advice: "npm ci --prefix tools", probe });

const handler = async (input, task) => {
  await task.append("s", input);
  return [task.id, await task.receive("m")];
};
const type = working(handler, {}, "a/b.ü");
const apiAt = (basePath) => taskApi({ types: [type], authorize: TOKEN, maxBodyBytes: 500, basePath });
let ids = 0;

async function assertMounted(address, send = fetch) {
  const base = address.replace(/\/$/, "");
  const { put, post, open, outcome } = callerOf(base, type.name, send);
  const id = `${++ids}/%2F ü?${"x".repeat(200)}`;
  const path = encodeURIComponent(id);
  refused(await put(path, '{"input":[9007199254740993]}'), 400, /as a string/);
  refused(await put(path, new Blob([JSON.stringify({ input: "x".repeat(500) })]).stream()), 413, /500 bytes/);
  assert.equal((await put(path, { input: "é" })).status, 201);
  // The task finishes only if its first event is not buffered.
  for await (const event of eventsOf(await open(`${path}/streams/s`)))
    if (event?.id === "1") await post(`${path}/messages/m`, { value: event.value });
  assert.deepEqual((await outcome(path)).result, [id, "é"]);
  assert.equal((await post(`${path}/cancel`)).cancelled, false);
  assert.equal((await send(new Request(`${base}/openapi.json`))).status, 200);
}

for (const base of ["/", "/tasks", "/v1/jobs/"]) {
  test(`node:http at ${base}`, async (t) => assertMounted((await listen(t, apiAt(base))) + base));
  test(`a Fetch handler at ${base}`, () => assertMounted(`http://localhost${base}`, apiAt(base).fetch));

  for (const parser of ["none", "json", "text", "raw"]) {
    test(`Express at ${base}, body parser: ${parser}`, { skip }, async (t) => {
      const express = load(pathOf("express"));
      const app = express();
      if (parser !== "none") app.use(express[parser]({ type: "*/*" }));
      await assertMounted((await listen(t, app.use(base, apiAt()))) + base);
    });
  }

  test(`Fastify at ${base}`, { skip }, async (t) => {
    const app = load(pathOf("fastify"))({ forceCloseConnections: true });
    t.after(() => app.close());
    app.addHook("onRequest", async (_, reply) => void reply.header("x-hook", "1"));
    app.register(apiAt().fastify, { prefix: base });
    const address = (await app.listen({ host: "127.0.0.1", port: 0 })) + base;
    await assertMounted(address);
    assert.equal((await fetch(address.replace(/\/?$/, "/openapi.json"))).headers.get("x-hook"), "1");
  });
}

test("authorize sees what middleware has added to the request of Express or Fastify", { skip }, async (t) => {
  const api = taskApi({ types: [type], authorize: ({ frameworkRequest }) => frameworkRequest.user === "ada" });
  const signIn = (request, _, next) => {
    request.user = request.headers["x-user"];
    next();
  };
  const fastify = load(pathOf("fastify"))({ forceCloseConnections: true });
  t.after(() => fastify.close());
  fastify.addHook("preHandler", signIn).register(api.fastify);
  const express = load(pathOf("express"))().use(signIn, api);
  for (const address of [await fastify.listen({ host: "127.0.0.1", port: 0 }), await listen(t, express)]) {
    const { get } = callerOf(address, type.name);
    refused(await get("none", { "x-user": "ada" }), 404, /TASK_UNKNOWN/);
    refused(await get("none", { "x-user": "eve" }), 403, /PERMISSION_DENIED/);
  }
});
