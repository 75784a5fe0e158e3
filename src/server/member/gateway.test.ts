import assert from "node:assert/strict";
import { connect } from "node:net";
import { test } from "node:test";
import { encodeCommand } from "../state-machine/command.ts";
import { startServer } from "./server.ts";
import { type Harness, withServer } from "./testing/harness.ts";

interface HttpResult {
  readonly status: number;
  readonly body: string;
}

async function post(
  { address }: Pick<Harness, "address">,
  path: string,
  body: string,
  headers = {},
): Promise<HttpResult> {
  const response = await fetch(`http://${address.host}:${address.port}${path}`, { method: "POST", body, headers });
  return { status: response.status, body: await response.text() };
}

const put = JSON.stringify({ key: "YQ==", value: "MQ==" });

test("a write with a browser's Origin header is rejected by default", async () => {
  await withServer(async (harness) => {
    const refused = await post(harness, "/v3/kv/put", put, { Origin: "http://evil.example" });
    assert.equal(refused.status, 403);
    assert.match(refused.body, /browser requests are not allowed/);
    assert.equal((await post(harness, "/v3/kv/put", put)).status, 200);
  });
});

test("a malformed request is rejected with the reason, and an oversized one with etcd's error message", async () => {
  await withServer(
    async (harness) => {
      const malformed = await post(harness, "/v3/kv/put", "{nothing");
      assert.equal(malformed.status, 400);
      assert.match(malformed.body, /"the request is not a valid etcdserverpb\.PutRequest in JSON: .*"code":3/);
      const value = "A".repeat(4_000_000);
      const large = await post(harness, "/v3/kv/put", JSON.stringify({ key: "YQ==", value }));
      assert.deepEqual([large.status, large.body.includes("etcdserver: request is too large")], [400, true]);
      assert.equal(
        (await post(harness, "/v3/kv/put", put)).status,
        200,
        "a valid request still succeeds after the oversized request",
      );
    },
    { maxRequestBytes: 10_000 },
  );
});

test("the auth and maintenance routes are served", async () => {
  await withServer(async (harness) => {
    const status = await post(harness, "/v3/auth/status", "{}");
    assert.equal(status.status, 200);
    const hash = await post(harness, "/v3/maintenance/hashkv", "{}");
    assert.match(hash.body, /"hash_revision":"1"/);
    assert.match((await post(harness, "/v3/auth/user/list", "{}")).body, /"header"/);
  });
});

test("a metrics port does not serve gateway calls", async () => {
  await withServer(async ({ replica, environment }) => {
    const url = "http://127.0.0.1:0";
    const server = await startServer({ replica, environment, clientListenUrls: [url], metricsListenUrls: [url] });
    const [address] = server.metricsAddresses;
    assert.ok(address !== undefined);
    assert.equal((await post({ address }, "/v3/kv/put", put)).status, 405);
    await server.close(0);
  });
});

test("slow range requests are spread over event-loop iterations instead of running all at once", async () => {
  await withServer(async (harness) => {
    const { replica, clock } = harness;
    const { promise: allReceived, resolve } = Promise.withResolvers<void>();
    const pendingReads: (() => void)[] = [];
    replica.linearize = (done) => {
      if (pendingReads.push(() => done(null)) === 10) resolve();
    };
    let made = 0;
    const range = replica.keyspace.range.bind(replica.keyspace);
    replica.keyspace.range = (request) => {
      made += 1;
      clock.advance(5);
      return range(request);
    };
    const body = JSON.stringify({ key: "YQ==", range_end: "Yg==" });
    const responses = Array.from({ length: 10 }, () => post(harness, "/v3/kv/range", body));
    await allReceived;
    for (const finishRead of pendingReads) finishRead();
    assert.equal(made, 2);
    for (const { status } of await Promise.all(responses)) assert.equal(status, 200);
    assert.equal(made, 10);
  });
});

test("all pipelined requests are cancelled when their connection closes", async () => {
  await withServer(async ({ replica, address }) => {
    const request = (path: string, body: string): string =>
      `POST ${path} HTTP/1.1\r\nHost: x\r\nContent-Length: ${body.length}\r\n\r\n${body}`;
    for (const id of [1n, 2n]) replica.apply(encodeCommand({ type: "leaseGrant", id, ttl: 60 }));
    const hasWaiterKey = (lease: bigint): boolean => [...replica.keyspace.leases.keys(lease)].length > 0;
    const until = async (condition: () => boolean): Promise<void> => {
      while (!condition()) await new Promise((resolve) => setImmediate(resolve));
    };
    const holder = { key: "a/0", value: "", lease: 0n, prevKv: false, ignoreValue: false, ignoreLease: false };
    replica.apply(encodeCommand({ type: "put", request: holder }));
    const client = connect(address.port, address.host);
    client.write(
      request("/v3/lock/lock", '{"name":"YQ==","lease":"1"}') + request("/v3/lock/lock", '{"name":"YQ==","lease":"2"}'),
    );
    await until(() => hasWaiterKey(1n) && hasWaiterKey(2n));
    client.destroy();
    await until(() => !hasWaiterKey(1n) && !hasWaiterKey(2n));

    const watches = replica.watches.size;
    const watching = connect(address.port, address.host);
    const watch = request("/v3/watch", '{"create_request":{"key":"YQ=="}}');
    watching.write(watch.repeat(2));
    await until(() => replica.watches.size === watches + 2);
    watching.destroy();
    await until(() => replica.watches.size === watches);
  });
});
