import assert from "node:assert/strict";
import { test } from "node:test";
import { create, toBinary, toJsonString } from "@bufbuild/protobuf";
import { PutRequestSchema, RangeRequestSchema, TxnRequestSchema } from "../../shared/wire/gen/etcdserverpb/kv_pb.ts";
import { LeaseGrantRequestSchema, LeaseTimeToLiveResponseSchema } from "../../shared/wire/gen/etcdserverpb/lease_pb.ts";
import { WatchResponseSchema } from "../../shared/wire/gen/etcdserverpb/watch_pb.ts";
import { jsonParts, messageFromJson, messageToJson } from "./message-json.ts";

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);

test("messages encode to the same JSON as with the protobuf library", () => {
  const put = {
    case: "requestPut",
    value: create(PutRequestSchema, { key: bytes("k"), value: bytes("\0ÿ>?") }),
  } as const;
  const messages = [
    [PutRequestSchema, create(PutRequestSchema, {})],
    [PutRequestSchema, create(PutRequestSchema, { key: bytes("a"), lease: 2n ** 62n, prevKv: true })],
    [RangeRequestSchema, create(RangeRequestSchema, { key: bytes("a"), sortOrder: 2, sortTarget: 3, limit: -1n })],
    [
      TxnRequestSchema,
      create(TxnRequestSchema, { compare: [{ key: bytes("a"), result: 1 }], success: [{ request: put }] }),
    ],
    [
      WatchResponseSchema,
      create(WatchResponseSchema, {
        watchId: 3n,
        canceled: true,
        cancelReason: 'because "of\n that',
        events: [{ type: 1, kv: { key: bytes("b"), modRevision: 7n } }, {}],
      }),
    ],
  ] as const;
  for (const [schema, message] of messages) {
    assert.deepEqual(
      JSON.parse(messageToJson(schema, message)),
      JSON.parse(toJsonString(schema, message, { useProtoFieldName: true })),
    );
  }
});

test("jsonParts() splits a large message into small strings that together equal the protobuf library's JSON", () => {
  const keys = Array.from({ length: 5_000 }, (_, n) => bytes(`key${n}`));
  const events = [
    {},
    { type: 1 as const, kv: { value: new Uint8Array(20_000), lease: -1n } },
    ...keys.map((key) => ({ kv: { key } })),
  ];
  const messages = [
    [LeaseTimeToLiveResponseSchema, create(LeaseTimeToLiveResponseSchema, { header: {}, TTL: -1n, keys })],
    [WatchResponseSchema, create(WatchResponseSchema, { fragment: true, cancelReason: '"é"', events })],
    [TxnRequestSchema, create(TxnRequestSchema, { compare: keys.map((key) => ({ key })), failure: [{}, {}] })],
  ] as const;
  for (const [schema, message] of messages) {
    const parts = [...jsonParts(schema, toBinary(schema, message))];
    assert.equal(parts.join(""), toJsonString(schema, message, { useProtoFieldName: true }));
    assert.ok(parts.every((part) => part.length < 30_000));
  }
});

test("64-bit integers are parsed exactly, from both strings and numbers", () => {
  const id = 7587888888888888881n;
  for (const text of [`{"ID": ${id}, "TTL": 60}`, `{"ID": "${id}", "TTL": "60"}`]) {
    const { ID, TTL } = messageFromJson(LeaseGrantRequestSchema, text);
    assert.deepEqual([ID, TTL], [id, 60n]);
  }
  assert.equal(messageFromJson(LeaseGrantRequestSchema, `{"ID": ${-id}}`).ID, -id);
  for (const text of ['{"ID": 1.5}', '{"ID": 1e300}', '{"ID": 99999999999999999999}']) {
    assert.throws(() => messageFromJson(LeaseGrantRequestSchema, text), /LeaseGrantRequest\.ID/, text);
  }
  assert.throws(() => messageFromJson(PutRequestSchema, '{"key": 12345678901234567890}'), /PutRequest\.key/);
});

test("misspelled enum values and invalid base64 are rejected, and unknown fields are ignored", () => {
  assert.deepEqual(messageFromJson(PutRequestSchema, '{"key": "Zm\\n9v\\n", "new": {"key": 1}}').key, bytes("foo"));
  for (const key of ["foo", "a b", "Zm8", "_-8=", "Zm=v", "Zg==="]) {
    assert.throws(() => messageFromJson(PutRequestSchema, JSON.stringify({ key })), /"key" must be padded base64/, key);
  }
  const compare = { key: "Zm9v", result: "NOT_EQUALS" };
  for (const misspelt of [{ compare: [compare] }, { success: [{ requestTxn: { compare: [compare] } }] }]) {
    assert.throws(() => messageFromJson(TxnRequestSchema, JSON.stringify(misspelt)), /NOT_EQUALS/);
  }
});
