import assert from "node:assert/strict";
import { test } from "node:test";
import { messageOf, reasonOf } from "./error-message.ts";

test("any thrown value gets a non-empty description of bounded length", () => {
  const circular: { self?: unknown } = {};
  circular.self = circular;
  const cases: readonly (readonly [unknown, string])[] = [
    [new TypeError("busy"), "TypeError: busy"],
    ["busy", "busy"],
    [undefined, "undefined"],
    [Symbol("busy"), "Symbol(busy)"],
    [{ status: 503 }, '{"status":503}'],
    [Object.create(null), "{}"],
    [circular, "a thrown object with no printable message"],
    ["", "a thrown string with no printable message"],
  ];
  for (const [thrown, reason] of cases) assert.equal(reasonOf(thrown), reason);
  assert.equal(messageOf(new TypeError("busy")), "busy");
  assert.equal(messageOf(new AggregateError([new Error("no ::1"), new Error("no 127.0.0.1")])), "no ::1; no 127.0.0.1");
  assert.equal(messageOf(new TypeError("")), "TypeError");
  const long = reasonOf(new Error("x".repeat(2_000_000)));
  assert.equal(long.length, 4_096);
  assert.ok(long.startsWith("Error: xxx") && long.endsWith("x…"));
});

test("the JSON of a thrown object lacks its requests and credentials, and keeps the rest", () => {
  const kept = { status: 401, url: "https://a.test/?page=2", token: null, data: { errors: [{ field: "password" }] } };
  assert.equal(reasonOf(kept), JSON.stringify(kept));
  for (const part of [
    { config: { data: "hidden" } },
    { list: [{ password: "hidden" }] },
    { headers: { "x-session": "hidden", "set-cookie": ["hidden"] } },
    { rawHeaders: ["Authorization", "hidden"] },
    { url: "postgres://ann:hidden@db/app" },
    { urls: ["https://a.test/?api_key=hidden"] },
    { command: { name: "auth", args: ["hidden"] } },
    { response: { toJSON: () => ({ req: { data: "hidden" } }) } },
  ]) {
    assert.match(reasonOf({ status: 401, ...part }), /^\{"status":401,.*\[withheld\]/);
    assert.doesNotMatch(reasonOf(part), /hidden/);
  }
  assert.equal(reasonOf({ headers: { "retry-after": "3" } }), '{"headers":{"retry-after":"3"}}');
  const response = { _header: "Authorization: hidden", socket: {} };
  response.socket = { response };
  assert.doesNotMatch(reasonOf(response), /hidden/);
});
