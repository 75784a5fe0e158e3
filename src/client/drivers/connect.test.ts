import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import { connectWithTimeout } from "./connect.ts";
import { authFailed } from "./errors.ts";
import { parseUrl } from "./url.ts";

const PLAIN = { schemes: { redis: 6379 }, example: "redis://127.0.0.1" };
const FULL = { ...PLAIN, credentials: true, path: true, manyHosts: true, parameters: ["token"] };

test("a URL is split into decoded parts", () => {
  assert.deepEqual(parseUrl(" REDIS://me:p%2F:@x@[::1],b:7/a%20b/?token=a+b= ", FULL), {
    scheme: "redis",
    hosts: [
      { host: "::1", port: 6379, address: "[::1]:6379" },
      { host: "b", port: 7, address: "b:7" },
    ],
    username: "me",
    password: "p/:@x",
    path: "/a b",
    parameters: { token: "a+b=" },
    redacted: "REDIS://***@[::1],b:7/a%20b/",
  });
  assert.equal(parseUrl(new URL("redis://h/"), PLAIN).hosts[0]?.address, "h:6379");
});

test("an invalid URL is rejected with an error that names the problem and omits secrets", () => {
  const cases: [unknown, RegExp][] = [
    [undefined, /url is undefined/],
    ["u:SECRET@h", /use redis:\/\//],
    ["h:1,password=SECRET", /scheme/],
    ["constructor://h", /scheme/],
    ["consul://SECRET@h", /quorate\/consul/],
    ["redis://", /no host/],
    ["redis://h:65536", /invalid port/],
    ["redis://[1:2]", /invalid host/],
    ["redis://u:SECRET", /invalid host/],
    ["redis://u:SECRET@h", /credentials/],
    ...["/", "?", "#"].map((raw): [string, RegExp] => [`redis://u:SECRET${raw}SECRET@h`, /percent-encode/]),
    ["redis://h?token=SECRET@SECRET", /percent-encode/],
    ["redis://h?token=SECRET%", /percent-encoding/],
    ["redis://h?token=SECRET", /unknown parameter "token"/],
    ["redis://h?SECRET", /without a value/],
    ["redis://a,b", /several hosts/],
    ["redis://h/0", /path/],
  ];
  for (const [url, message] of cases) {
    assert.throws(() => parseUrl(url, PLAIN), { code: "INVALID_ARGUMENT", message });
    assert.throws(
      () => parseUrl(url, PLAIN),
      (error) => !inspect(error).includes("SECRET"),
    );
  }
});

test("a connection that opens after the timeout is closed", async () => {
  const opened = Promise.withResolvers<{ close(): void }>();
  await assert.rejects(
    connectWithTimeout("X", { connectTimeoutMs: 1 }, () => opened.promise),
    { code: "UNAVAILABLE", message: /X: no response within 1 ms/ },
  );
  await new Promise<void>((close) => opened.resolve({ close }));
});

test("a failed connection names its cause", async () => {
  const failing = (error: Error, options = {}): Promise<unknown> =>
    connectWithTimeout("X", { connectTimeoutMs: Infinity, ...options }, () => Promise.reject(error));
  await assert.rejects(failing(new Error("ECONNREFUSED")), { code: "UNAVAILABLE", message: /X: ECONNREFUSED/ });
  await assert.rejects(failing(authFailed("wrong password")), { code: "AUTH_FAILED" });
  await assert.rejects(failing(new Error("unused"), { signal: AbortSignal.abort() }), { code: "ABORTED" });
});
