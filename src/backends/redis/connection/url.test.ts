import assert from "node:assert/strict";
import { test } from "node:test";
import { splitAddress } from "./topology.ts";
import { parseRedisUrl } from "./url.ts";

test("a Sentinel URL has hosts, a primary, a database and two sets of credentials", () => {
  const url = parseRedisUrl("rediss+sentinel://app:secret%40@[::1],127.0.0.1:7/main/3?sentinelPassword=secret2", {});
  assert.deepEqual(url.addresses.map(splitAddress), [
    { host: "::1", port: 26379 },
    { host: "127.0.0.1", port: 7 },
  ]);
  assert.deepEqual(url.credentials, { username: "app", password: "secret@" });
  assert.deepEqual(url.sentinel, { name: "main", credentials: { username: "", password: "secret2" } });
  assert.deepEqual([url.database, url.encrypted], [3, true]);
  assert.doesNotMatch(url.redacted, /secret/);
});

test("options override the URL's credentials", () => {
  assert.deepEqual(parseRedisUrl("redis://app:old@h/", { password: "new" }).credentials, {
    username: "app",
    password: "new",
  });
});

test("an invalid or unsupported URL is rejected", () => {
  for (const [url, message] of [
    ["redis://h/zero", /invalid database/],
    ["redis://h/1/2", /invalid database/],
    ["redis+cluster://h/1", /only database 0/],
    ["redis+sentinel://h", /does not name the primary/],
    ["redis://h?sentinelPassword=x", /redis\+sentinel/],
  ] as const) {
    assert.throws(() => parseRedisUrl(url, {}), { code: "INVALID_ARGUMENT", message });
  }
  assert.throws(() => parseRedisUrl("redis://h", { tls: {} }), /not encrypted/);
});
