import assert from "node:assert/strict";
import dns from "node:dns";
import { test } from "node:test";
import { parseEndpoint, wasNotDeliveredTo } from "./not-delivered.ts";

const refused = (address: string, port = 8080) =>
  Object.assign(new Error("refused"), { code: "ECONNREFUSED", syscall: "connect", address, port });
const timedOut = (attempted: string) =>
  Object.assign(new Error(`Connect Timeout Error (attempted ${attempted}, timeout: 10000ms)`), {
    code: "UND_ERR_CONNECT_TIMEOUT",
  });

test("a failure to connect to a host name must name one of its addresses", async (t) => {
  t.mock.method(dns.promises, "lookup", async (host: string) => {
    if (host !== "pod-1") throw new Error("not found");
    return [{ address: "10.0.0.1" }, { address: "fd00::1" }];
  });
  for (const [error, expected] of [
    [refused("10.0.0.1"), true],
    [new AggregateError([refused("fd00::1"), refused("10.0.0.1")]), true],
    [timedOut("address: pod-1:8080"), true],
    [timedOut("addresses: fd00::1:8080, 10.0.0.1:8080"), true],
    [refused("10.0.0.2"), false],
    [refused("10.0.0.1", 5432), false],
    [new AggregateError([refused("10.0.0.1"), refused("10.0.0.2")]), false],
    [timedOut("address: pod-2:8080"), false],
  ] as const) {
    assert.equal(await wasNotDeliveredTo(error, { host: "pod-1", port: 8080 }), expected, JSON.stringify(error));
  }
  assert.equal(await wasNotDeliveredTo(refused("10.0.0.1"), { host: "gone", port: 8080 }), false);
});

test("an endpoint is read from a URL or host:port, and from no other text", () => {
  assert.deepEqual(["http://Pod-1/a", "grpc://pod-1:9", "Pod-1:9", "[fd00::1]:9"].map(parseEndpoint), [
    { host: "pod-1", port: 80 },
    { host: "pod-1", port: 9 },
    { host: "pod-1", port: 9 },
    { host: "fd00::1", port: 9 },
  ]);
  for (const text of ["", "pod-1", "grpc://pod-1", "pod-1:99999", '{"port":9}'])
    assert.equal(parseEndpoint(text), null, text);
});
