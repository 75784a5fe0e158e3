import assert from "node:assert/strict";
import { it } from "node:test";
import { decodeRecord, encodeRecord, nextRecord } from "./record.ts";

const header = { participants: ["a", "b"], createdAt: 5 };
const STORED =
  '{"participants":["a","b"],"createdAt":5,"state":"prepared","lastElected":1,"electedBy":null,"lastAttempt":0}';

it("a new record is encoded in the expected stored format, and decodes back", () => {
  const record = nextRecord(null, { type: "create", header });
  assert.ok(record !== null);
  assert.equal(encodeRecord(record), STORED);
  assert.deepEqual(decodeRecord(STORED), record);
});

it("rejects malformed records, and records that compare-and-set could never match", () => {
  const changed = [STORED.replace("prepared", "other"), STORED.replace('"a"', "1"), STORED.replace(":0", ":0.5")];
  for (const text of ["", "null", "7", "[]", "{}", ` ${STORED}`, ...changed])
    assert.equal(decodeRecord(text), null, text);
});

it("a repeated request leaves the transaction record unchanged", () => {
  let record = decodeRecord(STORED);
  for (const request of [
    { type: "create", header },
    { type: "elect", header, round: 2, by: "r" },
    { type: "attempt", header, round: 2, outcome: "aborted" },
    { type: "decide", outcome: "aborted" },
  ] as const) {
    record = nextRecord(record, request);
    assert.equal(nextRecord(record, request), record, request.type);
  }
  assert.equal(record?.state, "aborted");
});

it("a coordinator's pre-commit that arrives after the transaction record was deleted does not recreate the record", () => {
  assert.equal(nextRecord(null, { type: "attempt", header, round: 1, outcome: "committed" }), null);
});
