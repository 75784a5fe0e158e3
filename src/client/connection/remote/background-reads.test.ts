import assert from "node:assert/strict";
import { test } from "node:test";
import { inBackground } from "../../../shared/arguments/background.ts";
import { etcdErrors } from "../../../shared/wire/etcd-errors.ts";
import type { RangeRequest, TxnRequest } from "../../../shared/wire/kv.ts";
import * as methods from "../../../shared/wire/methods.ts";
import { rangeRequest } from "../../../shared/wire/range-request.ts";
import { errorResponse } from "./testing/scripted-member.ts";
import { header, StoreFixture } from "./testing/store-fixture.ts";

/** The range at key n has n rows. */
function fixture(maxOps = 128) {
  const world = new StoreFixture();
  const [member] = world.members("a:1");
  assert.ok(member);
  const resultOf = ({ key, limit }: RangeRequest) => {
    if (key === "denied") throw errorResponse(etcdErrors.permissionDenied());
    const length = Math.min(Number(key), limit || Infinity);
    return { kvs: Array.from({ length }), more: length < Number(key) };
  };
  member.on(methods.range, (request: RangeRequest) =>
    request.key === "slow" ? new Promise(() => undefined) : { header: header(1), result: resultOf(request) },
  );
  member.on(methods.txn, ({ success }: TxnRequest) => {
    if (success.length > maxOps) throw errorResponse(etcdErrors.tooManyOps());
    const responses = success.map((op) => ({ type: "range", result: op.type === "range" && resultOf(op.request) }));
    return { header: header(1), result: { succeeded: true, responses } };
  });
  const store = world.store([member]);
  const read = (key: number | string, options = {}) =>
    store.range(rangeRequest(`${key}`, { rangeEnd: "z" }), inBackground(options)).then(
      ({ kvs }) => kvs.length,
      ({ code }) => code,
    );
  const readAll = (keys: readonly (number | string)[]) => world.runUntil(Promise.all(keys.map((key) => read(key))));
  return { world, member, store, read, readAll };
}

const KEYS = Array.from({ length: 200 }, (_, n) => n % 50);

test("background reads share requests, a large one is completed alone, and a caller goes first", async () => {
  const { member, store, readAll } = fixture();
  const reading = readAll([...KEYS, 500]);
  const own = store.range(rangeRequest("77"));
  assert.deepEqual(await reading, [...KEYS, 500]);
  await own;
  assert.equal(
    member.calls.findIndex(({ request }) => (request as RangeRequest).key === "77"),
    8,
  );
  assert.equal(member.calls.length, 12);
});

test("a denied read fails alone", async () => {
  assert.deepEqual(await fixture().readAll([...KEYS, "denied"]), [...KEYS, "PERMISSION_DENIED"]);
});

test("shared requests shrink to the server's limit on operations", async () => {
  const { member, readAll } = fixture(40);
  assert.deepEqual(await readAll(KEYS), KEYS);
  member.calls.length = 0;
  assert.deepEqual(await readAll(KEYS), KEYS);
  assert.equal(member.calls.length, 14);
});

test("slow reads starve no other, and a timeout in a shared request affects no other", async () => {
  const { world, member, read } = fixture();
  for (let n = 0; n < 8; n++) void read("slow", { timeoutMs: 60_000 });
  await world.advance(10);
  assert.deepEqual(await world.runUntil(Promise.all([read(1, { timeoutMs: 2 }), read(2)])), ["TIMEOUT", 2]);
  assert.equal(member.calls.length, 9);
});
