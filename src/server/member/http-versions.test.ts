/** Tests the same routes over HTTP/1.1 and HTTP/2, with Node's clients. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { type IncomingHttpHeaders, request } from "node:http";
import { connect } from "node:http2";
import { createInterface } from "node:readline";
import type { Readable, Writable } from "node:stream";
import { buffer, text } from "node:stream/consumers";
import { describe, test } from "node:test";
import { setImmediate as nextIteration } from "node:timers/promises";
import { prefixed } from "../../shared/grpc/testing/raw-client.ts";
import { decodeRangeResponse, encodeRangeRequest } from "../../shared/wire/kv-codec.ts";
import { rangeRequest } from "../../shared/wire/range-request.ts";
import { encodeCommand } from "../state-machine/command.ts";
import type { MemberOptions } from "./member-options.ts";
import type { ServerOptions } from "./server.ts";
import { type Harness, withServer } from "./testing/harness.ts";

type Headers = Record<string, string>;
type Reply<Body> = { status: number; headers: IncomingHttpHeaders; body: Body };
type Open = (
  harness: Harness,
  route: string,
  headers?: Headers,
) => { input: Writable; reply: Promise<Reply<Readable>> };

const ALL = { key: btoa("k"), range_end: btoa("l") };
const ignore = (): void => undefined;
const configured = (member: Partial<MemberOptions>): ServerOptions => ({ member: member as MemberOptions });

const http1: Open = ({ address }, route, headers = {}) => {
  const [method, path] = route.split(" ");
  const input = request({ ...address, method, path, headers, agent: false }).on("error", ignore);
  const reply = once(input, "response").then(([body]) => ({ status: body.statusCode, headers: body.headers, body }));
  return { input, reply };
};

const http2: Open = ({ address }, route, { host = address.host, ...sent } = {}) => {
  const [method, path] = route.split(" ");
  const session = connect(`http://${address.host}:${address.port}`).on("error", ignore);
  const input = session.request({ ":method": method, ":path": path, ":authority": host, ...sent }).on("error", ignore);
  const reply = once(input, "response").then(([headers]) => ({ status: headers[":status"], headers, body: input }));
  return { input, reply };
};

function put({ replica }: Harness, key: string, value: string): void {
  const flags = { prevKv: false, ignoreValue: false, ignoreLease: false };
  replica.apply(encodeCommand({ type: "put", request: { key, value, lease: 0n, ...flags } }));
}

function linesOf(input: Readable): () => Promise<string> {
  const lines = createInterface({ input }).on("error", ignore)[Symbol.asyncIterator]();
  return async () => (await lines.next()).value ?? assert.fail("the stream ended before the expected line arrived");
}

for (const [version, open] of Object.entries({ http1, http2 })) {
  const sendRequest = async (
    harness: Harness,
    route: string,
    body?: object | string,
    headers?: Headers,
  ): Promise<Reply<string>> => {
    const { input, reply } = open(harness, route, headers);
    input.end(typeof body === "object" ? JSON.stringify(body) : body);
    return { ...(await reply), body: await text((await reply).body) };
  };

  describe(version, () => {
    test("each route returns the expected status and body, including errors", () =>
      withServer(
        async (harness) => {
          const oversized = { key: "A".repeat(1 << 20) };
          const cases: [string, number, RegExp, (object | string)?][] = [
            ["GET /health", 200, /"health":"true"/],
            ["HEAD /health", 200, /^$/],
            ["GET /livez?verbose&exclude=serializable_read", 200, /^ok\n$/],
            ["GET /readyz/non_learner?verbose&exclude=non_learner", 200, /^\[\+\]non_learner ok/],
            ["GET /debug/vars", 200, /"file_descriptor_limit"/],
            ["GET /none", 404, /not found/],
            ["GET /v3/kv/range", 405, /requires POST/],
            ["POST /v3/lease/leases", 200, /"header"/],
            ["POST /v3beta/kv/range", 200, /"header"/, ALL],
            ["POST /v3/kv/range", 400, /too large/, oversized],
            ["POST /v3/watch", 400, /not a valid/, "{"],
            ["POST /v3/lease/keepalive", 400, /too large/, oversized],
          ];
          for (const [route, status, pattern, body] of cases) {
            const reply = await sendRequest(harness, route, body, open === http1 ? { connection: "keep-alive" } : {});
            assert.match(reply.body, pattern, route);
            assert.equal(reply.status, status, route);
          }
        },
        { maxRequestBytes: 1_000 },
      ));

    test("a watch accepts requests while it streams, and ends when the client disconnects", () =>
      withServer(async (harness) => {
        const before = harness.replica.watches.size;
        const { input, reply } = open(harness, "POST /v3/watch");
        input.write(JSON.stringify({ create_request: { key: btoa("a") } }));
        const next = linesOf((await reply).body);
        assert.match(await next(), /"created":true\}\}$/);
        harness.clock.advance(60_000);
        input.end(JSON.stringify({ create_request: { key: btoa("b") } }));
        assert.match(await next(), /"watch_id":"1","created":true/);
        put(harness, "b", "1");
        assert.match(await next(), /"watch_id":"1","events"/);
        input.destroy();
        while (harness.replica.watches.size > before) await nextIteration();
      }));

    test("each message of a long request stream gets a response", () =>
      withServer(async (harness) => {
        harness.replica.apply(encodeCommand({ type: "leaseGrant", id: 7n, ttl: 60 }));
        const { body } = await sendRequest(harness, "POST /v3/lease/keepalive", '{"ID":7}'.padEnd(100).repeat(3_000));
        assert.equal(body.match(/"ID":"7"/g)?.length, 3_000);
      }));

    test("large range, transaction, delete and watch responses arrive complete", () =>
      withServer(async (harness) => {
        const values = Array.from({ length: 50 }, (_, n) => String.fromCharCode(200 + n).repeat(100_000));
        for (const [n, value] of values.entries()) put(harness, `k${n + 10}`, value);
        const check = (kvs: { value: string }[]): void =>
          assert.deepEqual(
            kvs.map(({ value }) => atob(value)),
            values,
          );
        const post = async (path: string, body: object): Promise<string> =>
          (await sendRequest(harness, `POST /v3/kv/${path}`, body)).body;
        const watch = open(harness, "POST /v3/watch");
        watch.input.end(JSON.stringify({ create_request: { ...ALL, prev_kv: true } }));
        const next = linesOf((await watch.reply).body);
        await next();
        check(JSON.parse(await post("range", ALL)).kvs);
        check(JSON.parse(await post("txn", { success: [{ request_range: ALL }] })).responses[0].response_range.kvs);
        check(JSON.parse(await post("deleterange", { ...ALL, prev_kv: true })).prev_kvs);
        check(JSON.parse(await next()).result.events.map((event: { prev_kv: unknown }) => event.prev_kv));
        put(harness, "k", "after");
        assert.equal(JSON.parse(await next()).result.events[0].kv.value, btoa("after"));
      }));

    test("a range of 10 GB is encoded only as far as the client reads", () =>
      withServer(async (harness) => {
        const count = 100_000;
        let encoded = 0;
        const kv = {
          get key(): string {
            encoded += 1;
            return "k";
          },
          value: "v".repeat(100_000),
          createRevision: 1,
          modRevision: 1,
          version: 1,
          lease: 0n,
        };
        harness.replica.keyspace.range = () => ({ kvs: Array(count).fill(kv), count, more: false, keysOnly: false });
        const { input, reply } = open(harness, "POST /v3/kv/range");
        input.end(JSON.stringify(ALL));
        assert.equal((await reply).status, 200);
        assert.equal((await sendRequest(harness, "GET /version")).status, 200);
        assert.ok(encoded < 1_000, `${encoded} values were encoded`);
        input.destroy();
      }));

    test("a POST is refused if its origin or host is not listed, and only a listed origin gets CORS headers", () =>
      withServer(
        async (harness) => {
          const probe = async (method: string, headers: Headers): Promise<unknown[]> => {
            const reply = await sendRequest(harness, `${method} /v3/lease/leases`, undefined, headers);
            return [reply.status, reply.headers["access-control-allow-origin"]];
          };
          assert.deepEqual(await probe("POST", { origin: "https://a.test" }), [200, "https://a.test"]);
          assert.deepEqual(await probe("OPTIONS", { origin: "https://a.test" }), [200, "https://a.test"]);
          assert.deepEqual(await probe("POST", { origin: "https://a.test:1" }), [403, undefined]);
          assert.deepEqual(await probe("OPTIONS", { origin: "null" }), [200, undefined]);
          for (const host of ["DB.test:2379", "[::1]", "[::1]:2379"])
            assert.equal((await probe("POST", { host }))[0], 200);
          assert.equal((await probe("POST", { host: "db.test.other.test" }))[0], 421);
        },
        configured({ cors: ["https://a.test"], hostWhitelist: ["127.0.0.1", "db.test", "::1"] }),
      ));

    test("wildcards allow every origin and host, and the gateway can be disabled", () =>
      withServer(
        async (harness) => {
          const { status, headers } = await sendRequest(harness, "GET /health");
          assert.deepEqual([status, headers["access-control-allow-origin"]], [200, "*"]);
          assert.equal((await sendRequest(harness, "POST /v3/lease/leases")).status, 404);
        },
        configured({ cors: ["*"], hostWhitelist: ["*"], enableGrpcGateway: false }),
      ));
  });
}

test("gRPC and plain requests share a connection, and an incomplete request times out without affecting the others", () =>
  withServer(async (harness) => {
    const value = "v".repeat(200_000);
    put(harness, "k", value);
    const session = connect(`http://${harness.address.host}:${harness.address.port}`).on("error", ignore);
    const post = { ":method": "POST", ":path": "/v3/kv/range" };
    const grpc = { ...post, ":path": "/etcdserverpb.KV/Range", "content-type": "application/grpc" };
    const both = async (): Promise<void> => {
      const [json, binary] = await Promise.all([
        text(session.request(post).end(JSON.stringify(ALL))),
        buffer(session.request(grpc).end(prefixed(encodeRangeRequest(rangeRequest("k"))))),
      ]);
      assert.equal(JSON.parse(json).kvs[0].value, btoa(value));
      assert.equal(decodeRangeResponse(binary.subarray(5)).result.kvs[0]?.value, value);
    };
    const incomplete = session.request(post).on("error", ignore).resume();
    const closed = new Promise((resolve) => incomplete.once("close", resolve));
    await Promise.all([both(), both(), both()]);
    harness.clock.advance(10_000);
    await closed;
    await both();
  }));
