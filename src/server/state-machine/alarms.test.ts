import assert from "node:assert/strict";
import { test } from "node:test";
import { AlarmType } from "./alarms.ts";
import { codeOf, Driver, deleteOp, putOp, rangeOp, txnOp } from "./testing/driver.ts";

function alarm(driver: Driver, action: "activate" | "deactivate", memberId: bigint, kind: number): void {
  driver.apply({ type: "alarm", action, memberId, alarm: kind });
}

test("a NOSPACE alarm rejects puts and lease grants, but allows reads, deletes and compaction", () => {
  const driver = new Driver();
  driver.grant(1n);
  driver.put("a");
  driver.put("b");
  alarm(driver, "activate", 7n, AlarmType.noSpace);
  const refused: (() => unknown)[] = [
    () => driver.put("a"),
    () => driver.grant(2n),
    () => driver.txn({ success: [putOp({})] }),
    () => driver.txn({ failure: [txnOp({ failure: [putOp({})] })] }),
  ];
  for (const run of refused) assert.equal(codeOf(run), "NO_SPACE");
  driver.delete("a");
  driver.txn({ success: [deleteOp({ key: "x" }), rangeOp({})] });
  driver.compact(3);
  driver.revoke(1n);
  assert.deepEqual(driver.keys(), ["b"]);
  alarm(driver, "deactivate", 8n, AlarmType.noSpace);
  assert.equal(
    codeOf(() => driver.put("a")),
    "NO_SPACE",
  );
  alarm(driver, "deactivate", 7n, AlarmType.noSpace);
  driver.put("a");
});

test("a CORRUPT alarm rejects puts, deletes, transactions, compaction and lease grants and revocations, but allows reads", () => {
  const driver = new Driver();
  driver.grant(1n);
  driver.put("a");
  alarm(driver, "activate", 7n, AlarmType.corrupt);
  const refused: (() => unknown)[] = [
    () => driver.put("a"),
    () => driver.delete("a"),
    () => driver.txn({}),
    () => driver.compact(2),
    () => driver.grant(2n),
    () => driver.revoke(1n),
  ];
  for (const run of refused) assert.equal(codeOf(run), "CORRUPT");
  assert.deepEqual(driver.keys(), ["a"]);
  alarm(driver, "deactivate", 7n, AlarmType.corrupt);
  driver.put("b");
  assert.deepEqual(driver.keys(), ["a", "b"]);
});

test("alarms are listed in order without duplicates, and activating AlarmType.none has no effect", () => {
  const driver = new Driver();
  alarm(driver, "activate", 0xffff_ffff_ffff_ffffn, AlarmType.noSpace);
  alarm(driver, "activate", 3n, AlarmType.noSpace);
  alarm(driver, "activate", 3n, AlarmType.noSpace);
  alarm(driver, "activate", 9n, AlarmType.none);
  alarm(driver, "deactivate", 9n, AlarmType.corrupt);
  const list = driver.keyspace.alarms.list();
  assert.deepEqual(list, [
    { memberId: 3n, alarm: 1 },
    { memberId: 0xffff_ffff_ffff_ffffn, alarm: 1 },
  ]);
  list.pop();
  assert.equal(driver.keyspace.alarms.list().length, 2);
});
