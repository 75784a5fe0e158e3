import assert from "node:assert/strict";
import { describe, it } from "node:test";
import type { ClientRequest, ClientResult } from "../history.ts";
import { revisions } from "./revisions.ts";
import { HistoryBuilder } from "./testing/history-builder.ts";
import { randomHistory } from "./testing/random-history.ts";
import { put, read, remove } from "./testing/requests.ts";

const PUT_DONE: ClientResult = { type: "put", result: { prevKv: null } };
const NOTHING_DELETED: ClientResult = { type: "deleteRange", result: { deleted: 0, prevKvs: [] } };
const NOTHING_FOUND: ClientResult = { type: "range", result: { kvs: [], count: 0, more: false, keysOnly: false } };

function check(h: HistoryBuilder): string {
  return revisions.check(h.history, h.reference)?.message ?? "fine";
}

describe("revisions", () => {
  it("passes for valid random histories", () => {
    for (let seed = 1; seed <= 20; seed++) {
      const { history, reference } = randomHistory({ seed, calls: 200 });
      assert.equal(revisions.check(history, reference)?.message, undefined, `seed ${seed}`);
    }
  });

  it("allows read-only calls to share the revision of a change, and concurrent calls to have revisions in any order", () => {
    const h = new HistoryBuilder();
    const [one, two] = [h.invoke(1, put("a", "1")), h.invoke(2, put("b", "2"))];
    h.return(one, { type: "succeeded", revision: 3, result: PUT_DONE });
    h.return(two, { type: "succeeded", revision: 2, result: PUT_DONE });
    h.fakeCall(1, read("a"), 3, NOTHING_FOUND);
    h.fakeCall(1, remove("x"), 3, NOTHING_DELETED);
    h.fakeCall(1, { type: "leaseGrant", id: 1n, ttl: 5 }, 3, { type: "leaseGrant", ttl: 5 });
    assert.equal(check(h), "fine");
  });

  it("detects two changes with the same revision", () => {
    const h = new HistoryBuilder();
    const [one, two] = [h.invoke(1, put("a", "1")), h.invoke(2, put("b", "2"))];
    for (const call of [one, two]) h.return(call, { type: "succeeded", revision: 2, result: PUT_DONE });
    assert.match(check(h), /^revision 2 was given to two changes, call #1 .* and call #2/);
  });

  const later: [string, ClientRequest, number, ClientResult][] = [
    ["a put with the same revision", put("b", "2"), 5, PUT_DONE],
    ["a put with a lower revision", put("b", "2"), 4, PUT_DONE],
    ["a read with a lower revision", read("b"), 4, NOTHING_FOUND],
    ["a delete of a missing key with a lower revision", remove("b"), 4, NOTHING_DELETED],
    ["a compaction with a lower revision", { type: "compact", revision: 2 }, 4, { type: "compact" }],
    ["a lease grant with a lower revision", { type: "leaseGrant", id: 1n, ttl: 5 }, 4, { type: "leaseGrant", ttl: 5 }],
  ];
  for (const [name, request, revision, result] of later) {
    it(`detects a real-time violation after a completed put: ${name}`, () => {
      const h = new HistoryBuilder();
      h.fakeCall(1, put("a", "1"), 5, PUT_DONE);
      h.fakeCall(2, request, revision, result);
      assert.match(check(h), /^call #2 .* but was invoked after call #1 .* had returned with 5|given to two/);
    });
  }

  it("allows serializable reads and keep-alives to return stale revisions", () => {
    const h = new HistoryBuilder();
    h.fakeCall(1, put("a", "1"), 5, PUT_DONE);
    h.fakeCall(1, read("a", { serializable: true }), 2, NOTHING_FOUND);
    h.fakeCall(1, { type: "leaseKeepAlive", id: 1n }, 2, { type: "leaseKeepAlive", ttl: 5 });
    assert.equal(check(h), "fine");
  });
});
