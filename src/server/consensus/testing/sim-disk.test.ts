import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { createMembership } from "../membership.ts";
import { command } from "./raft-harness.ts";
import { SimDisk } from "./sim-disk.ts";

describe("a simulated disk", () => {
  it("defers release() until an in-flight write has replaced the stale entries after the snapshot", () => {
    const disk = new SimDisk();
    const staleEntries = [1, 2, 3].map((index) => command(1, index));
    disk.begin({ number: 1, snapshot: null, truncateFrom: null, entries: staleEntries, state: null });
    disk.complete(1);
    const replacementEntries = [command(2, 2), command(2, 3)];
    disk.begin({ number: 2, snapshot: null, truncateFrom: 2, entries: replacementEntries, state: null });
    disk.publish({ meta: { index: 2, epoch: 2, membership: createMembership([1n]) }, hash: 7 });
    disk.release(2);
    // After a crash at this point, stale entry 3 must not look like a continuation of the snapshot.
    const crashed = Object.assign(new SimDisk(), { entries: [...disk.entries], snapshot: disk.snapshot });
    assert.deepEqual(crashed.open().entries, []);
    disk.complete(2);
    assert.deepEqual(disk.open().entries, [command(2, 3)]);
  });
});
