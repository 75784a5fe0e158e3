import assert from "node:assert/strict";
import { describe, test } from "node:test";
import type { WatchBatch } from "../../client/connection/store.ts";
import type { KeyValue, TxnResult } from "../../shared/wire/kv.ts";
import { headerJson, putJson, rangeJson, stringify, txnJson, watchJson } from "./json.ts";
import { deletePlain, eventPlain, plainDefaults, putPlain, rangePlain, txnPlain } from "./plain.ts";
import { printable, rangeTable, table } from "./table.ts";

const header = {
  clusterId: 14_841_639_068_965_178_418n,
  memberId: 10_276_657_743_932_975_437n,
  revision: 5,
  raftTerm: 2,
};
const foo: KeyValue = { key: "foo", createRevision: 2, modRevision: 5, version: 3, value: "bar\xff", lease: 0n };
const leased: KeyValue = { key: "x", createRevision: 4, modRevision: 4, version: 1, value: "", lease: -1n };

describe("JSON output has etcdctl's fields", () => {
  test("a range prints 64-bit IDs as unquoted numbers", () => {
    const result = { kvs: [foo, leased], more: false, count: 2, keysOnly: false };
    assert.equal(
      stringify(rangeJson(headerJson(header), result)),
      '{"header":{"cluster_id":14841639068965178418,"member_id":10276657743932975437,"revision":5,"raft_term":2},' +
        '"kvs":[{"key":"Zm9v","create_revision":2,"mod_revision":5,"version":3,"value":"YmFy/w=="},' +
        '{"key":"eA==","create_revision":4,"mod_revision":4,"version":1,"lease":-1}],"count":2}',
    );
  });

  test("a put includes prev_kv only if there is a previous value", () => {
    assert.equal(stringify(putJson({ revision: 6 }, { prevKv: null })), '{"header":{"revision":6}}');
    assert.match(stringify(putJson({}, { prevKv: foo })), /^\{"header":\{\},"prev_kv":\{"key":"Zm9v",/);
  });

  test("a transaction includes the responses of its nested transaction", () => {
    const inner: TxnResult = { succeeded: false, responses: [{ type: "put", revision: 7, result: { prevKv: null } }] };
    const outer: TxnResult = {
      succeeded: true,
      responses: [
        { type: "deleteRange", revision: 7, result: { deleted: 1, prevKvs: [] } },
        { type: "txn", revision: 7, result: inner },
      ],
    };
    assert.equal(
      stringify(txnJson(undefined, outer)),
      '{"succeeded":true,"responses":[{"Response":{"response_delete_range":{"header":{"revision":7},"deleted":1}}},' +
        '{"Response":{"response_txn":{"header":{"revision":7},"responses":[{"Response":{"response_put":{"header":{"revision":7}}}}]}}}]}',
    );
  });

  test("a watch batch includes its revision and its put and delete events", () => {
    const batch: WatchBatch = {
      revision: 5,
      events: [
        { type: "put", kv: foo, prevKv: null },
        { type: "delete", kv: { ...foo, createRevision: 0, version: 0, value: "" }, prevKv: foo },
      ],
    };
    const text = stringify(watchJson(batch));
    assert.match(text, /^\{"Header":\{"revision":5\},"Events":\[\{"kv":\{"key":"Zm9v"/);
    assert.match(
      text,
      /\{"type":1,"kv":\{"key":"Zm9v","mod_revision":5\},"prev_kv":\{.*"CompactRevision":0,"Canceled":false,"Created":false\}$/,
    );
  });

  test("stringify escapes strings and omits undefined fields", () => {
    assert.equal(
      stringify({ a: 'x"\n', b: null, c: undefined, d: [1, 2n, true] }),
      '{"a":"x\\"\\n","b":null,"d":[1,2,true]}',
    );
  });
});

describe("plain output writes raw bytes", () => {
  test("a range prints keys and values, or only keys, only values, the count or hex escapes if requested", () => {
    const result = { kvs: [foo, leased], more: false, count: 9, keysOnly: false };
    assert.equal(rangePlain(result, plainDefaults), "foo\nbar\xff\nx\n\n");
    assert.equal(rangePlain(result, { ...plainDefaults, valuesOnly: true }), "bar\xff\n\n");
    assert.equal(rangePlain(result, { ...plainDefaults, keysOnly: true }), "foo\nx\n");
    assert.equal(rangePlain(result, { ...plainDefaults, countOnly: true }), "9\n");
    assert.equal(
      rangePlain(result, { ...plainDefaults, hex: true }),
      "\\x66\\x6f\\x6f\n\\x62\\x61\\x72\\xff\n\\x78\n\n",
    );
  });

  test("the output of a put, delete, transaction or watch event is its result, followed by any keys and values", () => {
    assert.equal(putPlain({ prevKv: foo }, plainDefaults), "OK\nfoo\nbar\xff\n");
    assert.equal(deletePlain({ deleted: 2, prevKvs: [leased] }, plainDefaults), "2\nx\n\n");
    const txn: TxnResult = {
      succeeded: false,
      responses: [
        { type: "put", revision: 1, result: { prevKv: null } },
        { type: "range", revision: 1, result: { kvs: [foo], more: false, count: 1, keysOnly: false } },
      ],
    };
    assert.equal(txnPlain(txn, [plainDefaults, { ...plainDefaults, keysOnly: true }]), "FAILURE\n\nOK\n\nfoo\n");
    assert.equal(eventPlain({ type: "delete", kv: leased, prevKv: foo }, plainDefaults), "DELETE\nfoo\nbar\xff\nx\n\n");
  });
});

describe("table output", () => {
  test("escapes control characters and invalid UTF-8", () => {
    assert.equal(printable("caf\xc3\xa9"), "café");
    assert.equal(printable("a\x1b[31m\n"), "a\\x1b[31m\\x0a");
    assert.equal(printable("\xff\x00"), "\\xff\\x00");
    // A right-to-left override, which can disguise text by reordering it.
    assert.equal(printable("\xe2\x80\xae"), "\\xe2\\x80\\xae");
  });

  test("has one row per key", () => {
    const text = rangeTable(
      { kvs: [{ ...leased, value: "v" }], more: false, count: 1, keysOnly: false },
      plainDefaults,
    );
    assert.match(text, /│ KEY │ VALUE │ CREATED │ MODIFIED │ VERSION │ LEASE +│/);
    assert.match(text, /│ x +│ v +│ 4 +│ 4 +│ 1 +│ ffffffffffffffff │/);
  });

  test("has no colour codes, so that it can be piped", () => assert.ok(!table(["A"], [["b"]]).includes("\x1b")));
});
