/** Processes of 0.8 share partitions with current ones, and read what those store. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { Fleet } from "../work/partition-fleet.ts";
import { checkOut, importEntryPoint, missingHistory, V0_8 } from "./releases.ts";

process.removeAllListeners("warning");
const [RELEASE] = V0_8;
const skip = missingHistory(RELEASE);

test("0.8 ignores minMembers, and its dashboard reads past instance IDs and failures", { skip }, async () => {
  const checkout = checkOut(RELEASE, ["src", "package.json"]);
  const { Quorate: Client } = await importEntryPoint(checkout, "./core");
  const { getLock, listLocks } = await import(join(checkout, "src/dashboard/routes/locks.ts"));
  const fleet = new Fleet();
  const options = { minMembers: 5, instanceId: "é/pod 1" };
  await fleet.start("broken", { ...options, handler: () => Promise.reject(new Error("down")) });
  await fleet.start("new", { ...options, instanceId: "pod 2" });
  assert.deepEqual(fleet.runs, []);
  await fleet.start("old", { Client });
  await fleet.advance(8_000);
  assert.deepEqual([fleet.shares, (await fleet.failures()).size], [{ new: 4, old: 4 }, 4]);

  const { q } = fleet.connect(Client);
  const context = { q, call: { signal: new AbortController().signal, timeoutMs: 10_000 } };
  const { rows } = await fleet.runUntil(listLocks.run({ kind: "partitions" }, context));
  assert.deepEqual(
    rows.map(({ partitions }) => partitions),
    [{ name: "rooms", count: 12, unowned: 0, members: 3 }],
  );
  const owners = Array.from({ length: 12 }, (_, at) => fleet.runs.findLast(({ partition }) => partition === at).value);
  const { partitions } = await fleet.runUntil(getLock.run({ kind: "partitions", name: "rooms" }, context));
  assert.deepEqual(
    partitions.page.rows.map(({ owner }) => owner.value),
    owners,
  );
  const rooms = q.partitions("rooms", { count: 12 });
  for (const key of "abcdefgh")
    assert.equal((await fleet.runUntil(rooms.ownerOf(key))).value, owners[rooms.partitionOf(key)]);
});
