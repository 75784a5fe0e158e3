/** The task API behind nginx, in the manual's configurations and in those that normalize the path. */
import assert from "node:assert/strict";
import { json } from "node:stream/consumers";
import { test } from "node:test";
import { httpHandler } from "../../../src/integrations/http/index.ts";
import { missing, NGINX } from "../../support/programs.ts";
import { listen } from "../dashboard/mounted.ts";
import { callerOf, eventsOf, HEADERS, idle, refused, serve, working } from "./api-fixture.ts";
import { behindNginx, documented, NORMALIZING } from "./api-proxy.ts";

const skip = missing(NGINX);
const [UNCHANGED, STRIPPED] = documented("nginx");
const REWRITING = "location /api/ { rewrite ^/api(/.*) $1 break; proxy_pass http://127.0.0.1:8080; }";

const PLAIN = ["b", "-", "...", "a.json", "a%2Fb", "a b+c?d#e&f=g;h", "日本😀"];
const SLASHED = ["a/b", "/b", "b/", "a/../b", "./b", "b/streams/s", "b/messages", "b/cancel", "https://a/b"];
const ONLY_IN_QUERY = [".", "..", "../../../../../b", "\0\n"];

const inPath = (id, route, query) => `${encodeURIComponent(id)}${route}?${new URLSearchParams(query).toString()}`;
const inQuery = (id, route, query) => `-${route}?${new URLSearchParams({ exactId: id, ...query }).toString()}`;

async function proxied(t, type, location, idsInQuery = false) {
  const { origin } = await serve(t, type, { idsInQuery, basePath: location === UNCHANGED ? "/api" : "/" });
  const base = `${await behindNginx(t, origin, location)}/api`;
  return { base, ...callerOf(base, type.name) };
}

async function handler(_, task) {
  await task.append("s", task.id);
  await (await task.receiveRequest("../r")).reply(task.id);
  return await task.receive("m");
}

for (const [title, location, pathOf, ids] of [
  ["an unchanged path", UNCHANGED, inPath, [...PLAIN, ...SLASHED]],
  ["a stripped prefix", STRIPPED, inPath, [...PLAIN, ...SLASHED]],
  ["a normalized path", NORMALIZING, inPath, PLAIN],
  ["a normalized path and exactId", NORMALIZING, inQuery, [...PLAIN, ...SLASHED, ...ONLY_IN_QUERY]],
  ["a rewritten path and exactId", REWRITING, inQuery, [...PLAIN, ...SLASHED, ...ONLY_IN_QUERY]],
] as const) {
  test(`each call reaches its task, with ${title}`, { skip }, async (t) => {
    const { base, put, post, get, open } = await proxied(t, working(handler), location, true);
    for (const id of ids) {
      assert.partialDeepStrictEqual(await put(pathOf(id, "")), { status: 201, id });
      const outcome = get(pathOf(id, "", { waitMs: 50_000 }));
      // The task finishes only if its first event is not buffered.
      for await (const event of eventsOf(await open(pathOf(id, "/streams/s")))) {
        if (event?.id !== "1") continue;
        assert.equal((await post(pathOf(id, "/requests/-", { exactName: "../r" }), { id: "1" })).reply, id);
        await post(pathOf(id, "/messages/m"), { value: event.value });
      }
      assert.equal((await outcome).result, id);
      assert.equal((await post(pathOf(id, "/cancel"))).cancelled, false);
    }
    const response = await fetch(`${base}/openapi.json`, { redirect: "error" });
    assert.equal(new URL((await response.json()).servers[0].url, response.url).href, `${base}/`);
  });
}

test("a large value passes, and a decoded slash is refused with the remedy", { skip }, async (t) => {
  const { put, post, outcome } = await proxied(
    t,
    working((input) => input),
    NORMALIZING,
  );
  const input = "é".repeat(500_000);
  await put("a", { input });
  assert.equal((await outcome("a")).result, input);
  refused(await put("a%2Fb"), 404, /basePath.*idsInQuery/);
  refused(await put("-?exactId=b"), 400, /option idsInQuery/);
  refused(await post("a/messages/-?exactName=m", {}), 400, /option idsInQuery/);
  refused(await post("a%2Fb/cancel"), 404, /exactId/);
});

test("authorize sees the exact ID, and an unclear one is refused", async (t) => {
  const { put, post } = await serve(t, idle(), {
    idsInQuery: true,
    authorize: ({ id, name }) => id !== "no" && name !== "no",
  });
  for (const path of ["-?exactId=no", "-?exact%49d=no"]) refused(await put(path), 403, /not allowed/);
  refused(await post("a/messages/-?exactName=no", {}), 403, /not allowed/);
  refused(await post("a/messages/-?exactName=quorate.a", {}), 400, /reserved/);
  for (const path of [
    "a?exactId=b",
    "-?exactId",
    "-?exactId=",
    "-?exactId=%ff",
    "-?exactId=a&exactId=b",
    "-?exactName=a",
  ])
    refused(await put(path), 400, /exact/);
});

for (const [options, ids, lost] of [
  [{}, [...PLAIN, "a/b", "a/b/c.txt", "b/cancel", ".", ".."], ["a/../b", "b/messages"]],
  [{ idInQuery: true }, [...PLAIN, ...SLASHED, ...ONLY_IN_QUERY], []],
] as const) {
  test(`a callback with ${JSON.stringify(options)} completes only its task`, { skip }, async (t) => {
    const [type, deliveries] = [idle(), new Map([...ids, ...lost].map((id) => [id, Promise.withResolvers()]))];
    const { url } = await proxied(t, type, NORMALIZING);
    const endpoint = await listen(t, (request, response) => {
      if (request.method !== "POST") return void response.end();
      void json(request).then((task) =>
        response.writeHead(202).end(() => deliveries.get(task.id).resolve(task.callback)),
      );
    });
    const callback = { url: url.slice(0, -1), timeoutMs: 3_600_000, ...options };
    type.work(httpHandler(endpoint, { secrets: "s".repeat(32), callback }), { concurrency: 32 });
    for (const id of deliveries.keys()) await type.submit(null, { id });
    const callBack = async (id) => {
      const { url, token } = await deliveries.get(id).promise;
      const headers = { ...HEADERS, authorization: `Bearer ${token}` };
      return (await fetch(url, { method: "POST", headers, body: JSON.stringify({ result: id }) })).status;
    };
    for (const id of lost) assert.equal(await callBack(id), 401, id);
    for (const id of ids) {
      assert.equal(await callBack(id), 200, id);
      assert.equal(await type.handle(id).result(), id);
    }
  });
}
