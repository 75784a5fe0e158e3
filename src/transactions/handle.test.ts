import assert from "node:assert/strict";
import { it } from "node:test";
import { inspect } from "node:util";
import { mariadb } from "./databases/mariadb/mariadb.ts";
import { postgres } from "./databases/postgres/postgres.ts";
import { handleOf } from "./handle.ts";
import { InFlightCalls } from "./handle-calls.ts";
import { httpParticipant } from "./http/http-participant.ts";
import type { Branch, Participant } from "./participant.ts";

type Handle = Record<PropertyKey, ((...args: unknown[]) => Promise<unknown>) | undefined>;

const PROBES = ["then", "catch", "promise", "toJSON", "release", "getConnection", Symbol.iterator, Symbol.asyncDispose];
const CUSTOM = { name: "seats" } as Participant<object>;

function pendingHandle(participant: Participant<object>): {
  handle: Handle;
  begin: (handle: object) => Promise<unknown>;
} {
  const { promise, resolve } = Promise.withResolvers<Branch<object>>();
  return {
    handle: handleOf(participant, promise, new InFlightCalls()) as Handle,
    begin(handle) {
      resolve({ handle } as Branch<object>);
      return promise;
    },
  };
}

function assertLacksProbes(handle: Handle): void {
  for (const key of PROBES) assert.deepEqual([handle[key], key in handle], [undefined, false], String(key));
}

// The URLs need no server, because these participants do not connect before their first call.
for (const [participant, method] of [
  [postgres("postgres", "postgres://127.0.0.1/unused"), "query"],
  [mariadb("mariadb", "mysql://127.0.0.1/unused"), "query"],
  [httpParticipant("http", "http://127.0.0.1/unused", { secret: "s".repeat(32) }), "call"],
] as const) {
  it(`${participant.name}: the transaction handle exposes only ${method}(), both before and after its branch has begun`, async () => {
    const { handle, begin } = pendingHandle(participant);
    assertLacksProbes(handle);
    assert.deepEqual([Object.keys(handle), method in handle], [[method], true]);
    assert.match(inspect(handle), new RegExp(`TransactionHandle { ${method}: `));
    const result = handle[method]?.(1);
    await begin({ [method]: (value: number) => value + 1 });
    assert.equal(await result, 2);
    assertLacksProbes(handle);
  });
}

it("a handle with no declared methods accepts any method name before its branch begins, and only the participant's methods afterwards", async () => {
  class Seats {
    readonly count = 3;
    take(): number {
      return this.count;
    }
  }
  const { handle, begin } = pendingHandle(CUSTOM);
  const early = handle["take"];
  const result = early?.();
  await begin(new Seats());
  assert.equal(await result, 3);
  assertLacksProbes(handle);
  assert.deepEqual([handle["take"], "take" in handle, handle["count"]], [early, true, undefined]);
});

it("a handle can be awaited, printed and serialized, and is not mistaken for an options object", async () => {
  const { handle } = pendingHandle(CUSTOM);
  assert.equal(await Promise.resolve(handle), handle);
  assert.deepEqual([JSON.stringify(handle), Reflect.apply(String, null, [handle])], ["{}", "[object Object]"]);
  assert.notEqual(handle.constructor.name, "Object");
});

it("calling a nonexistent method before the branch begins rejects, but causes no unhandled rejection", async () => {
  const { handle, begin } = pendingHandle(CUSTOM);
  void handle["promise"]?.();
  const awaited = handle["promise"]?.();
  await begin({});
  await assert.rejects(async () => await awaited, {
    code: "INVALID_ARGUMENT",
    message: /promise is not a method of the handle of seats.*handleMethods/,
  });
});

for (const participant of [postgres("pg", "postgres://127.0.0.1/unused"), mariadb("my", "mysql://127.0.0.1/unused")]) {
  it(`${participant.name}: a callback passed to query gets the error, and the statement is not run`, async () => {
    const { handle, begin } = pendingHandle(participant);
    await begin({ query: () => assert.fail("the statement was run") });
    const expected = { code: "INVALID_ARGUMENT", message: /query takes no callback/ };
    for (const argumentsWith of [
      (callback: unknown) => ["select 1", callback],
      (callback: unknown) => ["select 1", [], callback],
      (callback: unknown) => [{ text: "select 1", callback }],
    ]) {
      const discarded = new Promise((_, reject) => void handle["query"]?.(...argumentsWith(reject)));
      await assert.rejects(discarded, expected);
      await assert.rejects(async () => await handle["query"]?.(...argumentsWith(() => undefined)), expected);
    }
  });
}

it("query() on a custom participant's handle accepts a function as its argument", async () => {
  const { handle, begin } = pendingHandle({ ...CUSTOM, handleMethods: ["query"] });
  await begin({ query: (select: () => number) => select() });
  assert.equal(await handle["query"]?.(() => 7), 7);
});
