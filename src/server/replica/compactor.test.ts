import assert from "node:assert/strict";
import { test } from "node:test";
import { AlarmType } from "../state-machine/alarms.ts";
import { decodeCommand } from "../state-machine/command.ts";
import { Driver } from "../state-machine/testing/driver.ts";
import { Compactor } from "./compactor.ts";

test("reaching the quota and dropping below it again are each logged once", () => {
  const driver = new Driver();
  const messages: string[] = [];
  const log = (_fields: unknown, message: string): void => void messages.push(message);
  const compactor = new Compactor(
    { historyBudgetBytes: 0, autoCompaction: { mode: "off" }, quotaBytes: 1_000 },
    (command) => void driver.apply(decodeCommand(command)),
    { debug: log, info: log, warn: log, error: log },
  );
  driver.put("a", "x".repeat(1_000));
  driver.apply({ type: "alarm", action: "activate", memberId: 7n, alarm: AlarmType.noSpace });
  for (const now of [1_000, 2_000, 3_000]) compactor.tick(now, driver.keyspace);
  assert.match(
    messages.join("\n"),
    /^live data reached the quota of 1000 bytes, so writes are rejected: delete keys.*$/,
  );
  driver.delete("a");
  for (const now of [4_000, 5_000]) compactor.tick(now, driver.keyspace);
  assert.deepEqual(messages.slice(1), ["live data is below the quota again: accepting writes"]);
  assert.deepEqual(driver.keyspace.alarms.list(), []);
});

test("history that exceeds its budget is compacted to fit it, and between periodic checks only one compaction is pending at a time", () => {
  const driver = new Driver();
  const proposed: Uint8Array[] = [];
  const options = { historyBudgetBytes: 5_000, autoCompaction: { mode: "off" }, quotaBytes: 0 } as const;
  const ignore = (): void => undefined;
  const logger = { debug: ignore, info: ignore, warn: ignore, error: ignore };
  const compactor = new Compactor(options, (command) => void proposed.push(command), logger);
  for (let now = 0; now < 20; now++) {
    driver.put("a", "x".repeat(1_000));
    compactor.tick(now, driver.keyspace);
  }
  assert.equal(proposed.length, 1);
  for (let now = 20; now < 23; now++) {
    for (const command of proposed.splice(0)) driver.apply(decodeCommand(command));
    compactor.tick(now, driver.keyspace);
  }
  assert.ok(driver.keyspace.historyBytes <= 5_000);
});
