import assert from "node:assert/strict";
import { test } from "node:test";
import { MAX_DESCRIPTION_BYTES, queryCluster } from "./cluster-query.ts";
import { addressOf, portOf, seededRandom } from "./testing/member.ts";
import { createWorld, type World } from "./testing/world.ts";

async function query(w: World, id: bigint): Promise<Uint8Array | Error> {
  const environment = { ...w.environmentAt(9), random: seededRandom(9) };
  const result = queryCluster(environment, addressOf(portOf(id)), 500).catch((error: Error) => error);
  await w.advance(1_000);
  return await result;
}

test("a caller without a member ID receives the cluster description", async () => {
  for (const size of [0, 1, 100_000]) {
    const w = createWorld();
    const description = new Uint8Array(size).fill(7);
    await w.start({ id: 1n, describe: () => description });
    assert.deepEqual(await query(w, 1n), description);
    await w.close();
  }
});

test("a query emits no frames or events on the queried member", async () => {
  const w = createWorld();
  const member = await w.start({ id: 1n, describe: () => new Uint8Array(3) });
  await query(w, 1n);
  assert.deepEqual([member.events, member.frames], [[], []]);
  await w.close();
});

test("a query fails if nothing listens at the address, or if the description is too long", async () => {
  const w = createWorld();
  const unreachable = await query(w, 5n);
  assert(unreachable instanceof Error);
  await w.start({ id: 2n, describe: () => new Uint8Array(MAX_DESCRIPTION_BYTES + 1) });
  const tooMuch = await query(w, 2n);
  assert(tooMuch instanceof Error);
  assert.match(
    tooMuch.message,
    /cannot get cluster information from m2:7002: its cluster description has an invalid length of 1048577 bytes/,
  );
  await w.close();
});

test("a query times out if the port accepts the connection but never responds", async () => {
  const w = createWorld();
  await w.environmentAt(portOf(3n)).network.listen(addressOf(portOf(3n)), () => {});
  const silent = await query(w, 3n);
  assert(silent instanceof Error);
  assert.match(silent.message, /no response within 500 ms/);
});
