import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { beginStatement, globalId, isControl, transactionOf } from "./statements.ts";

describe("names of prepared transactions", () => {
  test("are found again, by their own participant alone", () => {
    const gid = globalId("t".repeat(60), "n".repeat(60));
    assert.ok(Buffer.byteLength(gid) < 200, "PostgreSQL requires fewer than 200 bytes");
    assert.equal(transactionOf(gid, "n".repeat(60)), "t".repeat(60));
    assert.equal(transactionOf(gid, "other"), null);
  });

  test("of others are left alone", () => {
    for (const gid of ["", "mine", "quorate:t-1", "other:t-1:orders", "quorate:t-1:orders:more"]) {
      assert.equal(transactionOf(gid, "orders"), null, gid);
    }
  });
});

describe("statements that begin or end a transaction", () => {
  for (const text of ["commit", " COMMIT and chain", "\nbegin", "End", "abort", "rollback", "ROLLBACK WORK"]) {
    test(`${JSON.stringify(text)} does`, () => assert.ok(isControl(text)));
  }
  for (const text of [
    "select 1",
    "rollback to here",
    "ROLLBACK TRANSACTION TO SAVEPOINT here",
    "prepare plan as select 1",
    "insert into begin values (1)",
    "savepoint here",
  ]) {
    test(`${JSON.stringify(text)} does not`, () => assert.ok(!isControl(text)));
  }
});

test("limits are whole milliseconds, or none", () => {
  assert.match(beginStatement(1_000.2), /statement_timeout = 1001;/);
  assert.match(beginStatement(Number.POSITIVE_INFINITY), /statement_timeout = 0;/);
});

test("large and unterminated text is scanned without recursion", () => {
  for (const piece of ["/*", "''", "$a", "-- x\n"]) assert.ok(!isControl(`select ${piece.repeat(200_000)}`));
  assert.ok(isControl(`select '${"x".repeat(2_000_000)}'; commit`));
});
