/** The gauge of unowned partitions. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { collect } from "../../../src/client/telemetry/meter.ts";
import { GrpcStatus, QuorateError } from "../../../src/errors.ts";
import { createMonitor } from "../../../src/integrations/monitoring/index.ts";
import { addClient, countKeysRead } from "../../jobs/program.ts";
import { registerSdk } from "./sdk.ts";

function scenario(name, body) {
  test(name, async (t) => {
    const world = new MemoryWorld();
    const client = addClient(world);
    const warnings: string[] = [];
    const read = async () =>
      Object.fromEntries(
        (await collect([client.store], (message) => void warnings.push(message)))
          .filter(([metric]) => /^quorate\.partitions\.(unowned|unreadable)$/.test(metric))
          .map(([, labels, value]) => [labels["quorate.partitions.name"] ?? "unreadable", value]),
      );
    await world.runUntil(body({ ...client, t, other: addClient(world), read, warnings }));
  });
}

scenario("another process counts the partitions of dead owners", async ({ t, q, other, sleep, read }) => {
  void other.q.partitions("é/rooms", { count: 8 }).own(() => undefined);
  await sleep(1_000);
  assert.deepEqual(await read(), { "é/rooms": 0, unreadable: 0 });
  other.process.kill();
  await sleep(10_000);
  assert.match(
    await createMonitor(q).metrics(),
    /^quorate_partitions_unowned\{quorate_partitions_name="é\/rooms"\} 8$/m,
  );
  const sdk = registerSdk(t);
  const rooms = q.partitions("é/rooms", { count: 8 });
  assert.equal((await sdk.points("quorate.partitions.unowned"))[0]?.value, 8);
  void rooms.own(() => undefined);
  await sleep(1_000);
  assert.deepEqual(await read(), { "é/rooms": 0, unreadable: 0 });
});

scenario("a scrape skips the keys of owners and of the application", async ({ q, store, read }) => {
  for (let at = 0; at < 300; at++) await q.kv.put(`partitions/a//owner/${at}`, "m v");
  const keys = { "a//count": "302", "a/b//count": "3", "c//count": "many", "//count": "1", plain: "1" };
  for (const [key, value] of Object.entries(keys)) await q.kv.put(`partitions/${key}`, value);
  const cost = countKeysRead(store);
  assert.deepEqual(await read(), { a: 2, "a/b": 3, unreadable: 0 });
  assert.ok(cost.keys < 110, `read ${cost.keys} keys`);
});

scenario("more than 100 names cause a warning, and displace none that is used", async ({ q, read, warnings }) => {
  for (let at = 0; at < 100; at++) await q.kv.put(`partitions/s${at}//count`, "1");
  assert.equal((await read())["unreadable"], 0);
  await q.kv.put("partitions/used//count", "2");
  q.partitions("used", { count: 2 });
  const { unreadable, used, ...others } = await read();
  assert.deepEqual([unreadable, used, Object.keys(others).length], [1, 2, 99]);
  assert.match(warnings.join(), /over 100 names/);
});

scenario("a role reports what it may read, and only a failure warns", async ({ t, q, store, read, warnings }) => {
  await q.kv.put("partitions/mine//count", "2");
  q.partitions("mine", { count: 2 });
  let error = new QuorateError("PERMISSION_DENIED", GrpcStatus.permissionDenied, "not this key");
  t.mock.method(store, "range", () => Promise.reject(error));
  assert.deepEqual(await read(), { mine: 2, unreadable: 0 });
  t.mock.method(store, "txn", () => Promise.reject(error));
  assert.deepEqual(await read(), { unreadable: 0 });
  assert.deepEqual(warnings, []);
  error = new QuorateError("TIMEOUT", GrpcStatus.deadlineExceeded, "no response");
  assert.deepEqual(await read(), { unreadable: 1 });
  assert.match(warnings.join(), /omit partitions: .*no response/);
});
