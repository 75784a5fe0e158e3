/** `quorate partitions list` and `owner`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { startDashboard } from "../integrations/dashboard/fixture.ts";
import { eventually } from "../support/eventually.ts";
import { quorate } from "./command.ts";

test("list shows each process with its instanceId, and owner finds the process of a key", async () => {
  await using d = await startDashboard();
  const client = ["--endpoints", d.endpoints.join(), "--dial-timeout=60s", "--command-timeout=60s"];
  const run = async (...words) => {
    const { code, stdout, stderr } = await quorate(["partitions", ...words, ...client]);
    return { code, stderr, stdout: Buffer.from(stdout, "latin1").toString() };
  };
  const rooms = d.q.partitions("é/rooms", { count: 4, ttlMs: 120_000 });
  const owned = { "pod-1": new Map(), "pod-2": new Map() };
  for (const [instanceId, holds] of Object.entries(owned)) {
    const handler = ({ partition, hold, signal }) => {
      holds.set(partition, hold);
      signal.addEventListener("abort", () => holds.delete(partition));
    };
    void rooms.own(handler, { instanceId, value: `http://${instanceId}\tü` });
  }
  const shares = () => Object.values(owned).map(({ size }) => size);
  await eventually("the shares are even", async () => assert.deepEqual(shares(), [2, 2]), { withinMs: 60_000 });
  await d.q.kv.put("partitions/stopped//count", "8");

  assert.deepEqual((await run("list")).stdout.trimEnd().split("\n"), [
    "stopped\t8\t8\t-\t-\t0\t0",
    "é/rooms\t4\t0\tpod-1\thttp://pod-1\\x09ü\t2\t0",
    "é/rooms\t4\t0\tpod-2\thttp://pod-2\\x09ü\t2\t0",
  ]);
  const processes = Object.entries(owned).map(([instanceId, holds]) => ({
    instanceId,
    value: `http://${instanceId}\tü`,
    partitions: [...holds.keys()].sort((a, b) => a - b),
    failing: [],
  }));
  assert.deepEqual(JSON.parse((await run("list", "é/rooms", "-w", "json")).stdout), {
    sets: [{ name: "é/rooms", count: 4, unowned: 0, processes }],
  });

  const key = "zoë @ home";
  const partition = rooms.partitionOf(key);
  const [instanceId, holds] = Object.entries(owned).find(([, each]) => each.has(partition));
  const found = JSON.parse((await run("owner", "é/rooms", key, "-w", "json")).stdout);
  assert.partialDeepStrictEqual(found, { key, partition, instanceId, fence: Number(holds.get(partition).fence) });

  const [unowned, unknown] = [await run("owner", "stopped", "a"), await run("owner", "room", "a")];
  assert.deepEqual([unowned.code, unknown.code], [1, 1]);
  assert.match(unowned.stderr, /the key "a" is in partition \d of "stopped", which has no owner/);
  assert.match(unknown.stderr, /no partitions are named "room": check the name/);
});
