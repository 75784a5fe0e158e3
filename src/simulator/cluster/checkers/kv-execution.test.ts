import assert from "node:assert/strict";
import { describe, it } from "node:test";
import * as fc from "fast-check";
import {
  deleteRangeRequest,
  putRequest,
  rangeRequest,
  txnRequest,
} from "../../../server/state-machine/testing/arbitraries.ts";
import { Model } from "../../../server/state-machine/testing/model.ts";
import type { ResponseOp } from "../../../shared/wire/kv.ts";
import type { Call, ClientResult, CommittedChange } from "../history.ts";
import { isSuccessfulKv, type KvRequest } from "./client-calls.ts";
import { type Execution, executeSuccessful, possibleEffects } from "./kv-execution.ts";
import { ReferenceStore } from "./reference-store.ts";
import type { StoreView } from "./store-view.ts";
import { ALL_KEYS, compare, put, read, remove, txn, version } from "./testing/requests.ts";

/** `a`, `b` and `c` are put at revisions 2, 3 and 4, and `c` is deleted at 5. */
const CHANGES: CommittedChange[] = [
  [version("a", "1", 2)],
  [version("b", "2", 3)],
  [version("c", "3", 4)],
  [version("c", "", 5, { createRevision: 0, version: 0 })],
].map((kvs, at) => ({
  revision: at + 2,
  events: kvs.map((kv) => ({ type: kv.version === 0 ? "delete" : "put", kv, prevKv: null })),
  index: at,
  committed: { at, order: at },
  revokedLease: null,
}));

const STORE = new ReferenceStore({ changes: CHANGES, leases: [], compactions: [] });

function execute(request: KvRequest, revision: number, result: ClientResult, view: StoreView): Execution {
  const call: Call = {
    id: 1,
    client: 1,
    member: 1n,
    incarnation: 1,
    request,
    invoked: { at: 1, order: 1 },
    returned: { at: 2, order: 2 },
    outcome: { type: "succeeded", revision, result },
  };
  assert.ok(isSuccessfulKv(call));
  return executeSuccessful(view, call);
}

function textOf(request: KvRequest, revision: number, result: ClientResult, view: StoreView = STORE.at(5)): string {
  return execute(request, revision, result, view).discrepancy?.text ?? "right";
}

function range(kvs: readonly ReturnType<typeof version>[], count = kvs.length, more = false): ClientResult {
  return { type: "range", result: { kvs, count, more, keysOnly: false } };
}

describe("executeSuccessful", () => {
  const a = version("a", "1", 2);
  const b = version("b", "2", 3);

  it("accepts correct responses", () => {
    assert.equal(textOf(read("a"), 5, range([a])), "right");
    assert.equal(textOf(read("c", { revision: 4 }), 5, range([version("c", "3", 4)])), "right");
    assert.equal(textOf(read("a", { ...ALL_KEYS, limit: 1 }), 5, range([a], 2, true)), "right");
    assert.equal(textOf(put("a", "9", { prevKv: true }), 6, { type: "put", result: { prevKv: a } }), "right");
  });

  it("describes the discrepancy in an incorrect response", () => {
    const cases: [KvRequest, number, ClientResult, RegExp][] = [
      [read("a"), 5, range([]), /got no "a", but it was "a"="1"@2/],
      [read("c"), 5, range([version("c", "3", 4)]), /but there was no "c"/],
      [read("a"), 5, range([version("a", "0", 2)]), /it was "a"="1"@2/],
      [read("a", ALL_KEYS), 5, range([b, a]), /wrong order/],
      [read("a", ALL_KEYS), 5, range([a, a, b]), /twice/],
      [read("a", ALL_KEYS), 5, range([a, b], 3), /count is 3, but there were 2/],
      [read("a", { ...ALL_KEYS, limit: 1 }), 5, range([a], 2, false), /"more" is false/],
      [read("a", { revision: 9 }), 5, range([a]), /must be refused, because the store was at revision 5/],
      [put("a", "9"), 6, { type: "put", result: { prevKv: a } }, /previous version/],
      [put("a", "9", { prevKv: true }), 6, { type: "put", result: { prevKv: null } }, /previous version/],
      [put("x", "", { ignoreValue: true }), 6, { type: "put", result: { prevKv: null } }, /must be refused/],
      [remove("c"), 6, { type: "deleteRange", result: { deleted: 1, prevKvs: [] } }, /there were 0/],
      [remove("a", { prevKv: true }), 6, { type: "deleteRange", result: { deleted: 1, prevKvs: [] } }, /got no "a"/],
      [put("a", "9"), 6, range([a]), /returned the result of a range/],
    ];
    for (const [request, revision, result, text] of cases) assert.match(textOf(request, revision, result), text);
  });

  it("validates the branch that a transaction took and the revisions in its nested headers", () => {
    const request = txn([compare("a", "version", { version: 1 })], [put("x", "1"), read("x")], []);
    const responses = (revisions: readonly number[]): ResponseOp[] => [
      { type: "put", revision: revisions[0] ?? 0, result: { prevKv: null } },
      {
        type: "range",
        revision: revisions[1] ?? 0,
        result: { kvs: [version("x", "1", 6)], count: 1, more: false, keysOnly: false },
      },
    ];
    const txnResult = (succeeded: boolean, all: readonly ResponseOp[]): ClientResult => ({
      type: "txn",
      result: { succeeded, responses: all },
    });
    assert.equal(textOf(request, 6, txnResult(true, responses([6, 6]))), "right");
    assert.match(textOf(request, 6, txnResult(true, responses([5, 6]))), /has revision 5 in its header, but it was 6/);
    assert.match(textOf(request, 5, txnResult(false, [])), /it failed with these responses.*version\("a"\) = 1/);
    assert.match(textOf(request, 6, txnResult(true, responses([6, 6]).slice(1))), /it succeeded with these responses/);
  });

  it("accepts whatever the response reports for keys outside a partial store view, but still checks the keys inside it", () => {
    const partial: StoreView = {
      liveKvs: (keyRange, revision) =>
        STORE.at(5)
          .liveKvs(keyRange, revision)
          .filter(({ key }) => key !== "b"),
      covers: ({ key, rangeEnd }) => key !== "b" && rangeEnd === "",
    };
    assert.equal(textOf(read("a", ALL_KEYS), 5, range([a, b]), partial), "right");
    assert.match(textOf(read("a", ALL_KEYS), 5, range([b]), partial), /got no "a"/);
    assert.equal(
      textOf(remove("a", ALL_KEYS), 6, { type: "deleteRange", result: { deleted: 7, prevKvs: [] } }, partial),
      "right",
    );
    assert.match(
      textOf(remove("a", ALL_KEYS), 6, { type: "deleteRange", result: { deleted: 0, prevKvs: [] } }, partial),
      /0 deleted keys/,
    );
    const conditionalPut = txn([compare("b", "version", { version: 9 })], [put("a", "9")]);
    const done: ClientResult = {
      type: "txn",
      result: { succeeded: true, responses: [{ type: "put", revision: 6, result: { prevKv: null } }] },
    };
    assert.equal(textOf(conditionalPut, 6, done, partial), "right");
    assert.match(textOf(conditionalPut, 6, done), /it succeeded/);
    assert.deepEqual(
      possibleEffects(partial, conditionalPut, 6).map((changes) => changes.map(({ key }) => key)),
      [["a"], []],
    );
  });
});

describe("execution compared with the keyspace model", () => {
  const request: fc.Arbitrary<KvRequest> = fc.oneof(
    putRequest.map((put) => ({ type: "put" as const, request: { ...put, lease: 0n } })),
    deleteRangeRequest.map((remove) => ({ type: "deleteRange" as const, request: remove })),
    rangeRequest.map((range) => ({ type: "range" as const, request: range })),
    txnRequest(2).map((txn) => ({ type: "txn" as const, request: txn })),
  );

  it("accepts the keyspace model's responses, and computes the same changes and rejected puts as the model", async () => {
    await fc.assert(
      fc.property(fc.array(request, { minLength: 1, maxLength: 25 }), (requests) => {
        const model = new Model();
        const changes: CommittedChange[] = [];
        for (const one of requests) {
          const store = new ReferenceStore({ changes, leases: [], compactions: [] });
          const before = model.revision;
          const length = model.changes.length;
          const response = apply(model, one);
          if (response === null) {
            if (one.type === "put") assert.deepEqual(possibleEffects(store.at(before), one, before + 1), []);
            continue;
          }
          const { discrepancy, changes: made } = execute(one, model.revision, response, store.at(before));
          assert.equal(discrepancy, null);
          const expected = model.changes.slice(length);
          assert.deepEqual(
            made.map(({ key, kv }) => kv ?? key),
            expected.map(({ deleted, ...kv }) => (deleted ? kv.key : kv)),
          );
          assert.deepEqual(possibleEffects(store.at(before), one, before + 1)[0], made);
          if (expected.length === 0) continue;
          const events = expected.map(({ deleted, ...kv }) => ({
            type: deleted ? ("delete" as const) : ("put" as const),
            kv,
            prevKv: null,
          }));
          const { revision } = model;
          changes.push({ revision, events, index: 0, committed: { at: 0, order: revision }, revokedLease: null });
        }
      }),
      { numRuns: 500 },
    );
  });
});

/** Applies a request to the model. Returns null if the model rejects it. */
function apply(model: Model, request: KvRequest): ClientResult | null {
  if (request.type === "range") {
    try {
      return { type: "range", result: model.range(request.request) };
    } catch {
      return null;
    }
  }
  const result = model.apply(request);
  return result.type === "error"
    ? null
    : ({ type: result.type, result: (result as { result: unknown }).result } as ClientResult);
}
