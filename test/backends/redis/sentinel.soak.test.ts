/** Verifies the table in docs/backends/overview.md: only replicated locks survive a Redis failover. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { connect } from "../../../src/backends/redis/index.ts";
import { missing } from "../../support/programs.ts";
import { PATIENT, until } from "./probes.ts";
import { REDIS } from "./server.ts";
import { type SentinelGroup, startSentinelGroup, untilOutput } from "./topologies.ts";

const LIMIT = { timeoutMs: 120_000 };

/** Kills the primary, and waits until the sentinel has promoted the replica by itself. */
async function crashPrimary({ primary, replica, sentinel }: SentinelGroup): Promise<void> {
  await primary.kill();
  await sentinel.cli("SENTINEL", "SET", "main", "down-after-milliseconds", "3000", "failover-timeout", "10000");
  await untilOutput(sentinel, "SENTINEL GET-MASTER-ADDR-BY-NAME main", new RegExp(`\n${replica.port}$`));
}

describe("a Sentinel failover", { skip: missing(REDIS), concurrency: true }, () => {
  test("keeps a replicated lock, and its waiter acquires it after the release", async () => {
    await using group = await startSentinelGroup();
    await using holder = await connect(group.url, { ...PATIENT, sessionTtlMs: 300_000 });
    await using rival = await connect(group.url, { ...PATIENT, sessionTtlMs: 300_000 });
    const held = await holder.lock("job").acquire(LIMIT);
    const waiting = rival.lock("job").acquire(LIMIT);
    await untilOutput(group.replica, "EXISTS job", /1/);
    const owner = await group.replica.cli("GET", "job");
    await crashPrimary(group);

    assert.equal(await rival.lock("job").tryAcquire(LIMIT), null);
    assert.equal(await group.replica.cli("GET", "job"), owner);
    held.assertHeld();
    await held.release(LIMIT);
    assert.ok((await waiting).fence > held.fence);
  });

  test("loses a lock that was not replicated, and its holder detects the loss when it renews", async () => {
    await using group = await startSentinelGroup();
    await using holder = await connect(group.url, { ...PATIENT, sessionTtlMs: 90_000 });
    await using rival = await connect(group.url, { ...PATIENT, sessionTtlMs: 300_000 });
    assert.equal(holder.capabilities.fenceSurvivesFailover, false);
    await group.primary.cli("ACL", "SETUSER", "default", "-psync", "-sync");
    await group.primary.cli("CLIENT", "KILL", "TYPE", "replica");
    const held = await holder.lock("job").acquire(LIMIT);
    await crashPrimary(group);

    const taken = await rival.lock("job").tryAcquire(LIMIT);
    assert.ok(taken, "the lock is free although it was neither released nor expired");
    await until("the holder's signal", () => assert.ok(held.signal.aborted));
    assert.throws(() => held.assertHeld(), { code: "SESSION_LOST" });
    await held.release(LIMIT);
    assert.equal(await holder.lock("job").tryAcquire(LIMIT), null);
  });
});
