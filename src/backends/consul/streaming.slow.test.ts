/** The mock follows Consul's `agent/rpcclient/health`: a query with an index is streamed, and reports no leader. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { type TestContext, test } from "node:test";
import { nodeClock } from "../../shared/node/clock.ts";
import { ConsulApi } from "./api.ts";

async function startAgent(t: TestContext) {
  const agent = { origin: "", hasLeader: true, status: 200, reads: 0 };
  const server = createServer((request, response) => {
    const isStreamed = request.url?.includes("index=") === true;
    if (!isStreamed) agent.reads++;
    response.writeHead(isStreamed ? 200 : agent.status, {
      "x-consul-index": "2",
      "x-consul-knownleader": `${!isStreamed && agent.hasLeader}`,
      "x-consul-query-backend": isStreamed ? "streaming" : "blocking-query",
    });
    response.end("[]");
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close());
  agent.origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return agent;
}

for (const [name, fault] of Object.entries({ leader: { hasLeader: false }, servers: { status: 500 } })) {
  test(`a stale watch stays with a streaming agent until that loses its ${name}`, async (t) => {
    let now = 0;
    t.mock.method(nodeClock, "now", () => now);
    const [first, second] = [await startAgent(t), await startAgent(t)];
    const api = new ConsulApi({ agents: [first.origin, second.origin], consistency: "stale" });
    t.after(() => api.close());
    const request = api.request.bind(api);
    // A loaded machine must not cause a failover.
    t.mock.method(api, "request", (method, path, options) => request(method, path, { ...options, timeoutMs: 60_000 }));
    const respondent = async () => (await api.block("health/service/a", 1, { query: api.consistency }))?.agent;
    for (let n = 0; n < 5; n++) assert.equal(await respondent(), first.origin);
    assert.equal(first.reads, 1);
    Object.assign(first, fault);
    now += 10_000;
    assert.equal(await respondent(), first.origin);
    for (let n = 0; n < 5; n++) assert.equal(await respondent(), second.origin);
  });
}
