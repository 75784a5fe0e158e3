import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, type RequestListener } from "node:http";
import type { AddressInfo } from "node:net";
import { type TestContext, test } from "node:test";
import { OperationContext } from "../../client/context/operation-context.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import { ConsulApi } from "./api.ts";
import { transact } from "./kv.ts";
import { selectAgent } from "./probe.ts";

async function listen(t: TestContext, listener: RequestListener): Promise<string> {
  const server = createServer(listener).listen(0, "127.0.0.1");
  await once(server, "listening");
  t.after(() => server.close());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

function clientOf(t: TestContext, agents: readonly string[]): ConsulApi {
  const api = new ConsulApi({ agents, token: "s3cret" });
  t.after(() => api.close());
  return api;
}

async function serve(t: TestContext, listener: RequestListener): Promise<ConsulApi> {
  return clientOf(t, [await listen(t, listener)]);
}

for (const [status, body] of [
  [200, "[]"],
  [403, "ACL not found"],
  [403, "Access is restricted"],
  [429, "too many connections"],
  [500, "No cluster leader"],
] as const) {
  test(`the client leaves an agent without a leader that responds with ${status} ${body}`, async (t) => {
    const headers = { "x-consul-index": "1", "x-consul-knownleader": "false" };
    const agents = [
      await listen(t, (_request, response) => response.writeHead(status, headers).end(body)),
      await listen(t, (_request, response) => response.setHeader("x-consul-index", "1").end("[]")),
    ];
    const api = clientOf(t, agents);
    await Promise.allSettled([api.request("GET", "health/service/a", { query: { stale: "" }, timeoutMs: 60_000 })]);
    assert.equal(api.agent, agents[1]);
    if (status === 200) return;
    const connecting = clientOf(t, agents);
    using ctx = new OperationContext(nodeClock, { timeoutMs: 60_000 });
    await selectAgent(connecting, agents, ctx, () => undefined);
    assert.equal(connecting.agent, agents[1]);
  });
}

test("a previously accepted ACL token that is rejected causes UNAVAILABLE at first, and AUTH_FAILED after 30 s", async (t) => {
  let now = 0;
  t.mock.method(nodeClock, "now", () => now);
  const api = await serve(t, (_request, response) =>
    now === 0 ? response.setHeader("x-consul-index", "1").end("[]") : response.writeHead(403).end("ACL not found"),
  );
  const get = (): Promise<unknown> => api.request("GET", "kv/a", { timeoutMs: 60_000 });
  await get();
  now = 100_000;
  await assert.rejects(get, { code: "UNAVAILABLE", message: /ACL token/ });
  now += 30_000;
  await assert.rejects(get, { code: "AUTH_FAILED" });
});

test("an unknown transaction error is reported instead of retried as a conflict", async (t) => {
  const api = await serve(t, (_request, response) => response.writeHead(409).end('{"Errors":[{"What":"bad key"}]}'));
  await assert.rejects(transact(api, "lock", []), { code: "FAILED_PRECONDITION", message: /bad key/ });
});

const RESPONSES = [
  ["GET", "kv/a", 500, "No cluster leader", "UNAVAILABLE"],
  ["PUT", "txn", 500, "leadership lost while committing log", "OUTCOME_UNKNOWN"],
  ["PUT", "txn", 429, "too many connections", "UNAVAILABLE"],
  ["PUT", "txn", 404, "no route", "OUTCOME_UNKNOWN"],
  ["GET", "kv/a", 403, "ACL not found: s3cret", "AUTH_FAILED"],
  ["GET", "kv/a", 403, "rpc error making call: Permission denied", "PERMISSION_DENIED"],
  ["PUT", "agent/service/register", 400, "Invalid service address", "INVALID_ARGUMENT"],
  ["PUT", "session/create", 500, "Invalid Session TTL '15000000000', must be between [20s=24h]", "INVALID_ARGUMENT"],
] as const;

for (const [method, path, status, body, code] of RESPONSES) {
  test(`${method} ${path} fails with ${code} on the response ${status} ${body}`, async (t) => {
    const api = await serve(t, (_request, response) => response.writeHead(status).end(body));
    await assert.rejects(api.request(method, path, { timeoutMs: 60_000 }), { code, message: /^(?!.*s3cret)/ });
  });
}

test("a proxy's response is an outage on every endpoint, whatever its status", async (t) => {
  let [status, body] = [0, ""];
  const api = await serve(t, (_request, response) => response.writeHead(status).end(body));
  const paths = ["kv/a", "txn", "health/service/a", "catalog/services", "agent/service/a", "agent/check/update/a"];
  for (const path of [...paths, "session/create", "session/renew/a", "session/destroy/a"]) {
    for (status of [200, 302, 400, 401, 403, 404, 409, 413, 429, 502]) {
      for (body of ["<h1>Permission denied</h1>", '{"message":"no route"}', "404 page not found", "[]"]) {
        const response = api.request("PUT", path, { harmless: true, timeoutMs: 60_000 });
        await assert.rejects(response, { code: "UNAVAILABLE" }, `${path} ${status} ${body}`);
      }
    }
  }
});
