import assert from "node:assert/strict";
import { test } from "node:test";
import { Reads } from "./reads.ts";

function reads(): { all: Reads; add: (deadline?: number) => string[] } {
  const all = new Reads();
  const add = (deadline = 10_000): string[] => {
    const results: string[] = [];
    all.add((error) => results.push(error?.message ?? "ok"), deadline);
    return results;
  };
  return { all, add };
}

test("reads from one event-loop iteration share a read index request, and complete when that index is applied", () => {
  const { all, add } = reads();
  const [a, b] = [add(), add()];
  assert.equal(all.isDue(0), true);
  all.startRequest(1, 0);
  assert.equal(all.isDue(0), false);
  all.indexed(1, 5, 3);
  all.applied(4);
  assert.deepEqual([a, b], [[], []]);
  all.applied(5);
  assert.deepEqual([a, b], [["ok"], ["ok"]]);
  assert.equal(all.waiting, false);
});

test("a read completes immediately if its index is already applied", () => {
  const { all, add } = reads();
  const a = add();
  all.startRequest(1, 0);
  all.indexed(1, 5, 5);
  assert.deepEqual(a, ["ok"]);
});

test("a refused read index request is retried after a short delay, or immediately after retryNow()", () => {
  const { all, add } = reads();
  add();
  all.startRequest(1, 100);
  assert.equal(all.refused(1, 100), true);
  assert.equal(all.isDue(101), false);
  assert.equal(all.isDue(120), true);
  all.startRequest(2, 120);
  all.refused(2, 120);
  all.retryNow();
  assert.equal(all.isDue(121), true);
});

test("a request without a response is retried, and the first response completes the read exactly once", () => {
  const { all, add } = reads();
  const a = add();
  all.startRequest(1, 0);
  all.expire(299);
  assert.equal(all.isDue(299), false);
  all.expire(300);
  assert.equal(all.isDue(300), true);
  all.startRequest(2, 300);
  const b = add();
  all.startRequest(3, 301);
  all.indexed(1, 5, 9);
  assert.deepEqual([a, b], [["ok"], []]);
  all.indexed(2, 9, 9);
  all.indexed(3, 9, 9);
  assert.deepEqual([a, b], [["ok"], ["ok"]]);
  assert.equal(all.waiting, false);
});

test("a response that arrives before the retry is sent cancels the retry", () => {
  const { all, add } = reads();
  const a = add();
  all.startRequest(1, 0);
  all.expire(300);
  all.indexed(1, 5, 9);
  assert.deepEqual(a, ["ok"]);
  assert.equal(all.isDue(300), false);
});

test("a late refusal of an already retried request causes no further retry, and the request is dropped once its reads time out", () => {
  const { all, add } = reads();
  const a = add(900);
  all.startRequest(1, 0);
  all.expire(300);
  all.startRequest(2, 300);
  assert.equal(all.refused(1, 400), true);
  assert.equal(all.isDue(500), false);
  all.expire(600);
  all.startRequest(3, 600);
  all.expire(900);
  assert.deepEqual(a, ["etcdserver: request timed out"]);
  all.expire(901);
  assert.equal(all.waiting, false);
  const b = add();
  all.startRequest(4, 1000);
  all.expire(1300);
  all.stop();
  assert.deepEqual([a, b], [["etcdserver: request timed out"], ["etcdserver: server stopped"]]);
});

test("reads complete in index order even if a later response has a smaller index", () => {
  const { all, add } = reads();
  const a = add();
  all.startRequest(1, 0);
  const b = add();
  all.startRequest(2, 0);
  all.indexed(2, 9, 0);
  all.indexed(1, 5, 0);
  all.applied(5);
  assert.deepEqual([a, b], [["ok"], []]);
  all.applied(9);
  assert.deepEqual(b, ["ok"]);
});

test("reads time out both before their request is sent and while waiting for their index to be applied", () => {
  const { all, add } = reads();
  const indexed = add(100);
  all.startRequest(1, 0);
  all.indexed(1, 5, 0);
  const fresh = add(100);
  const later = add(200);
  all.expire(100);
  assert.deepEqual([indexed, fresh, later], [["etcdserver: request timed out"], ["etcdserver: request timed out"], []]);
  all.stop();
  assert.deepEqual(later, ["etcdserver: server stopped"]);
});
