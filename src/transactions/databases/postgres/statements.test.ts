import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { beginStatement, globalId, isControl, transactionOf } from "./statements.ts";

describe("global IDs of prepared transactions", () => {
  test("fit the length limit and are recognized only by their own participant", () => {
    const gid = globalId("t".repeat(60), "n".repeat(60));
    assert.ok(Buffer.byteLength(gid) < 200, "PostgreSQL requires fewer than 200 bytes");
    assert.equal(transactionOf(gid, "n".repeat(60)), "t".repeat(60));
    assert.equal(transactionOf(gid, "other"), null);
  });

  test("are ignored if another transaction manager created them", () => {
    for (const gid of ["", "mine", "quorate:t-1", "other:t-1:orders", "quorate:t-1:orders:more"]) {
      assert.equal(transactionOf(gid, "orders"), null, gid);
    }
  });
});

describe("transaction control statements", () => {
  for (const text of ["commit", " COMMIT and chain", "\nbegin", "End", "abort", "rollback", "ROLLBACK WORK"]) {
    test(`${JSON.stringify(text)} begins or ends a transaction`, () => assert.ok(isControl(text)));
  }
  for (const text of [
    "select 1",
    "rollback to here",
    "ROLLBACK TRANSACTION TO SAVEPOINT here",
    "prepare plan as select 1",
    "insert into begin values (1)",
    "savepoint here",
  ]) {
    test(`${JSON.stringify(text)} does not begin or end a transaction`, () => assert.ok(!isControl(text)));
  }
});

test("the statement timeout is rounded up to whole milliseconds, and an infinite one is disabled", () => {
  assert.match(beginStatement(1_000.2), /statement_timeout = 1001;/);
  assert.match(beginStatement(Number.POSITIVE_INFINITY), /statement_timeout = 0;/);
});

test("isControl() handles very long SQL, including unterminated comments, without overflowing the stack", () => {
  for (const piece of ["/*", "''", "$a", "-- x\n"]) assert.ok(!isControl(`select ${piece.repeat(200_000)}`));
  assert.ok(isControl(`select '${"x".repeat(2_000_000)}'; commit`));
});
