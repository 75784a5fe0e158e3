import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import { settingsOf } from "./settings.ts";

test("agents come from the URL, or from CONSUL_HTTP_ADDR if it has no host", () => {
  const agents = (url: string | URL, env = {}): string => settingsOf(url, {}, env).api.agents.join(" ");
  assert.equal(agents("consul://a,[::1]:9", { CONSUL_HTTP_ADDR: "b:1" }), "http://a:8500 http://[::1]:9");
  assert.equal(agents(new URL("consuls://a")), "https://a:8501");
  assert.equal(agents("consul://", { CONSUL_HTTP_ADDR: "b:1", CONSUL_HTTP_SSL: "" }), "http://b:1");
  assert.equal(agents("consul://", { CONSUL_HTTP_ADDR: "https://b" }), "https://b:443");
  assert.equal(agents("consul://a:1", { CONSUL_HTTP_SSL: "true" }), "https://a:1");
  assert.equal(agents("consuls://", { CONSUL_HTTP_ADDR: "http://b:1", CONSUL_HTTP_SSL: "false" }), "https://b:1");
});

test("the token comes from the options, then the URL, then the environment", () => {
  const token = (url: string, options = {}): unknown =>
    settingsOf(url, options, { CONSUL_HTTP_TOKEN: "env" }).api.token;
  assert.equal(token("consul://:url@a", { token: "option" }), "option");
  for (const url of ["consul://:u%40rl@a", "consul://u%40rl@a", "consul://a?token=u%40rl"])
    assert.equal(token(url), "u@rl");
  assert.equal(token("consul://a"), "env");
  assert.equal(token("consul://a", { token: "" }), undefined);
});

test("the datacenter and the consistency mode come from the options, then the URL", () => {
  const of = (query: string, options = {}): unknown[] => {
    const { datacenter, consistency } = settingsOf(`consul://a?${query}`, options, {}).api;
    return [datacenter, consistency];
  };
  assert.deepEqual(of("dc=East&stale"), ["east", "stale"]);
  assert.deepEqual(of("datacenter=b&consistency=consistent&stale=false"), ["b", "consistent"]);
  assert.deepEqual(of("dc=a&stale=true", { datacenter: "b", consistency: "default" }), ["b", "default"]);
});

test("errors name the invalid setting without revealing tokens", () => {
  const cases: [RegExp, ...Parameters<typeof settingsOf>][] = [
    [/10000 to/, "consul://a", { sessionTtlMs: 2_000 }, {}],
    [/lockDelayMs/, "consul://a", { lockDelayMs: 60_001 }, {}],
    [/no host/, "consul://", {}, {}],
    [/no username/, "consul://me:s3cret@a", {}, {}],
    [/"ns"/, "consul://s3cret@a?ns=other", {}, {}],
    [/datacenter/, "consul://s3cret@a?dc=", {}, {}],
    [/dc and datacenter/, "consul://a?dc=a&datacenter=b", {}, {}],
    [/stale and consistent/, "consul://a?stale&consistent", {}, {}],
    [/consistency/, "consul://a?consistency=fast", {}, {}],
    [/consistency: "stale"/, "consul://a", { stale: true } as never, {}],
    [/path/, "consul://a/b?token=s3cret", {}, {}],
    [/token/, "consul://a", { token: "s3cret\n" }, {}],
    [/CONSUL_HTTP_TOKEN_FILE.*ENOENT/, "consul://a", {}, { CONSUL_HTTP_TOKEN_FILE: "s3cret" }],
    [/CONSUL_HTTP_SSL/, "consul://a", {}, { CONSUL_HTTP_SSL: "yes" }],
    [/both or neither/, "consul://a", { tls: { key: "s3cret" } }, {}],
  ];
  for (const [message, ...args] of cases) {
    assert.throws(() => settingsOf(...args), { code: "INVALID_ARGUMENT", message });
    assert.throws(
      () => settingsOf(...args),
      (error) => !inspect(error).includes("s3cret"),
    );
  }
});
