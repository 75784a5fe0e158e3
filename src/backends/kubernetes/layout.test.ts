import assert from "node:assert/strict";
import { test } from "node:test";
import { absentLease, holderOf, type LeaseObject, withCancellation, withHolder } from "./layout.ts";

const record = { holderIdentity: "a", leaseDurationSeconds: 10, acquireTime: "t0", renewTime: "t0", value: "" };

function storedAt(resourceVersion: string, lease: LeaseObject): LeaseObject {
  return { ...lease, metadata: { ...lease.metadata, resourceVersion } };
}

test("a new leader keeps its fencing token when a contender for the lock of the same name updates their shared Lease", () => {
  const elected = storedAt("7", withHolder(absentLease("job", "election"), "election", record));
  for (const changed of [
    withCancellation(elected, "b"),
    withHolder(elected, "lock", { ...record, holderIdentity: "b" }),
  ]) {
    assert.deepEqual(holderOf(storedAt("8", changed), "election"), { record, fence: 7n });
  }
});
