import assert from "node:assert/strict";
import { test } from "node:test";
import { deleteOp, getOp, putOp } from "../../../client/kv/requests.ts";
import { applyHint, hintOf } from "./hints.ts";
import { ContendedLocks } from "./lock-hints.ts";
import { endOf } from "./wire.ts";

const hex = (key: string) => Buffer.from(key, "latin1").toString("hex");
const hintFor = (success, failure = []) => hintOf({ compare: [], success, failure });

test("a hint has no IDs, and is left out if it is useless or too long", () => {
  const forPuts = (...keys: string[]) => hintFor(keys.map((key) => putOp(key, "")));
  assert.equal(forPuts("q//w/01", "q//g/n/tenant", "q//t/id"), `${hex("q//w/01")} ${hex("q//g/n/")}`);
  assert.equal(forPuts("q//t/id", "key", `${"q".repeat(200)}//w/01`), null);
  assert.equal(forPuts("https://www.example.com", "q//g/z/id"), "");
  assert.equal(forPuts(...Array.from({ length: 500 }, (_, n) => `q${n}//w/01`)), "");
});

test("only a write of one waiter's key in a contended lock names that key", () => {
  const contended = new ContendedLocks();
  for (const key of ["lock/a//3f.1", "lock/b//order-42", "election/a//3f.1"]) contended.add(key);
  const forLocks = (...success) => hintOf({ compare: [], success, failure: [getOp("a")] }, contended);
  assert.equal(forLocks(getOp("lock/a//"), putOp("lock/a//7.2", "")), hex("lock/a//7.2"));
  assert.equal(forLocks(deleteOp("lock/a//7.2")), `${hex("lock/a//7.2")}-`);
  assert.equal(forLocks(deleteOp("lock/a//7.2"), deleteOp("lock/a//7.3")), "");
  for (const key of ["lock/a//order-42", "lock/b//7.2"]) assert.equal(forLocks(deleteOp(key)), "");
  assert.equal(forLocks(deleteOp("election/a//7.2")), null);
  for (let n = 0; n < 256; n++) contended.add(`lock/${n}//3f.1`);
  assert.equal(forLocks(deleteOp("lock/a//7.2")), "");
});

test("every key that a write may change stays announced, also after an unused hint", () => {
  const suffixes = ["", "g/d", "g/f/a", "g/f0", "g/format", "g/z/a", "m/a", "m0", "w/01", "w/02", "w/ff/a", "worker/a"];
  const keys = suffixes.map((suffix) => `q//${suffix}`);
  const ranges = ["a", ...keys].flatMap((key) => ["", "\0", ...keys].map((rangeEnd) => ({ key, rangeEnd })));
  const unused = `${hex("q//w/09")} ${hex("q//g/l/")}`;
  for (const put of keys) {
    for (const request of ranges) {
      const hint = hintFor([putOp(put, "")], [{ type: "deleteRange", request }]) ?? unused;
      for (const key of [put, ...keys.filter((each) => each >= request.key && each < endOf(request))]) {
        const isAnnounced = applyHint([hex(key.slice(0, 4))], hint).some((prefix) => hex(key).startsWith(prefix));
        assert.ok(isAnnounced, JSON.stringify({ key, put, request }));
      }
    }
  }
});
